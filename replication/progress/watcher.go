package progress

import (
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
)

// isolation is Kafka's isolation level, which decides how far a consumer may read.
type isolation uint8

const (
	readUncommitted isolation = iota // to the high watermark
	readCommitted                    // to the last stable offset
	Isolations                       // the number of isolation levels
)

// Watcher wakes one long-polling fetch when enough bytes have become readable, summed over all the
// partitions that it watches.
type Watcher struct {
	c     task.Signal
	need  atomic.Int64 // bytes that are still missing
	level isolation
}

// NewWatcher returns a watcher for a read_uncommitted fetch, which follows high watermarks.
func NewWatcher() *Watcher { return &Watcher{c: task.NewSignal()} }

// NewCommittedWatcher returns a watcher for a read_committed fetch, which follows last stable
// offsets.
func NewCommittedWatcher() *Watcher {
	w := NewWatcher()
	w.level = readCommitted
	return w
}

// Need sets the number of bytes that must become readable before the watcher is woken. It is called
// before Partition.Watch.
func (w *Watcher) Need(bytes int64) { w.need.Store(bytes) }

// C returns the wake-up channel. Several wake-ups are merged into one. A wake-up may be early, but
// is never late.
func (w *Watcher) C() <-chan struct{} { return w.c }

// CanRead reports whether the fetch can read anything above an offset, at its isolation level.
func (w *Watcher) CanRead(readable [Isolations]batch.Offset, above batch.Offset) bool {
	return readable[w.level] > above
}

// Wake wakes the fetch without blocking.
func (w *Watcher) Wake() { w.c.Notify() }

// Watchers is the set of watchers of one partition.
type Watchers struct {
	// passed counts, by isolation level, the newly readable bytes that have not been credited to the
	// watchers yet.
	passed [Isolations]atomic.Int64

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		above map[*Watcher]batch.Offset // the offset above which bytes count
	}
}

// Add registers w for the bytes that become readable above an offset.
func (s *Watchers) Add(w *Watcher, above batch.Offset) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.above == nil {
		s.mu.above = map[*Watcher]batch.Offset{}
	}
	s.mu.above[w] = above
}

// Remove unregisters w.
func (s *Watchers) Remove(w *Watcher) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.above, w)
}

// Count adds bytes that have become readable.
func (s *Watchers) Count(bytes [Isolations]int64) {
	for level, n := range bytes {
		if n > 0 {
			s.passed[level].Add(n)
		}
	}
}

// Advance credits the counted bytes to the watchers that can read them, and wakes those that have
// enough.
//
// The partition moves its watermarks before it counts the bytes, and Advance takes the bytes before
// it reads the watermarks. The bytes of a concurrent advance are therefore never paired with an
// older watermark, which would lose a wake-up.
func (s *Watchers) Advance(readable func() [Isolations]batch.Offset) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var passed [Isolations]int64
	for level := range passed {
		passed[level] = s.passed[level].Swap(0)
	}
	watermarks := readable()
	for w, above := range s.mu.above {
		if w.CanRead(watermarks, above) && w.need.Add(-passed[w.level]) <= 0 {
			w.Wake()
		}
	}
}

// WakeAll wakes all watchers, for example when the partition closes. Their next read finds the
// reason.
func (s *Watchers) WakeAll() {
	s.mu.Lock()
	for w := range s.mu.above {
		w.Wake()
	}
	s.mu.Unlock()
}
