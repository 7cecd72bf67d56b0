package index

import (
	"sync/atomic"
)

// pollBytes is the number of bytes written between checks of the backlog. A check acquires the
// database's lock.
const pollBytes = MemTableBytesMin / 2

// backlog detects when too many L0 sublevels are waiting for compaction. With hundreds of millions
// of entries a compaction takes ten seconds, and at sublevelsMax Pebble stalls all writes,
// including those for deliveries. Writers that can wait slow down before that happens.
type backlog struct {
	written atomic.Int64 // bytes since the last poll
	large   atomic.Bool  // result of the last poll
}

// wrote counts the bytes of a change.
func (l *backlog) wrote(bytes int) { l.written.Add(int64(bytes)) }

// needsPoll reports whether the backlog was large at the last poll, or enough has been written
// since.
func (l *backlog) needsPoll() bool {
	return l.large.Load() || l.written.Load() >= pollBytes
}

// poll reads the number of L0 sublevels from the database.
func (l *backlog) poll(ix *Pebble) {
	l.written.Store(0)
	l.large.Store(dbOf(ix).Metrics().Levels[0].Sublevels >= sublevelsBusy)
}

func (d *database) setFlush(next *chan struct{}) {
	if ended := d.flush.Swap(next); ended != nil {
		close(*ended)
	}
}

// AwaitRoom implements Index. It leaves the last memtable to small changes.
func (ix *Pebble) AwaitRoom(stop <-chan struct{}) {
	d := ix.database
	flush := d.flush.Load()
	if flush == nil || ix.check() != nil {
		return
	}
	var used uint64
	err := d.guard(func() error { used = dbOf(ix).Metrics().MemTable.Size; return nil })
	if err != nil || used <= (memTablesMax-1)*uint64(ix.memory.MemTableBytes) {
		return
	}
	select {
	case <-*flush:
	case <-d.failed:
	case <-stop:
	}
}
