package group

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// reserveName is the file, in the folder of the own log, whose space is kept for a full disk.
const reserveName = "reserve"

// ownLog is the group's log on disk: one more log under the group commit, with a record in each
// batch.
type ownLog struct {
	*log.Log
	member *log.Member

	fs           vfs.FS
	reservePath  string
	reserveBytes int
	hasReserve   bool

	value, batch []byte // scratch
}

func openOwnLog(o *Options, onFlushed func()) (*ownLog, error) {
	l, err := log.Open(o.Dir, o.Log)
	if err != nil {
		return nil, err
	}
	own := &ownLog{
		Log: l, member: o.Committer.Join(l, func(Offset) { onFlushed() }),
		fs: o.Log.FS, reservePath: o.Log.FS.PathJoin(o.Dir, reserveName), reserveBytes: o.ReserveBytes,
	}
	_, err = own.fs.Stat(own.reservePath)
	own.hasReserve = err == nil
	return own, nil
}

func (l *ownLog) close() error {
	l.member.Leave()
	return l.Close()
}

// write appends a record and returns its offset. On a full disk it takes the reserve.
func (l *ownLog) write(r *record) (Offset, error) {
	l.value = r.appendTo(l.value[:0])
	b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: batch.NoTimestamp}.NoProducer())
	err := b.Append(batch.RecordFields{TimestampMs: batch.NoTimestamp, Value: l.value})
	if err == nil {
		l.batch, err = b.Build(l.batch[:0])
	}
	if err != nil {
		return 0, fmt.Errorf("make a record of the group's log: %w", err)
	}
	at, _, err := l.Append(l.batch, 0)
	if log.IsTransient(err) && l.hasReserve && !mutant.On(mutant.ReserveUnused) {
		if err := l.fs.Remove(l.reservePath); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return 0, fmt.Errorf("free the reserve of the group's log: %w", err)
		}
		l.hasReserve = false
		at, _, err = l.Append(l.batch, 0)
	}
	return at, err
}

// keepReserve makes the reserve, if it is not there.
func (l *ownLog) keepReserve() error {
	if l.hasReserve {
		return nil
	}
	if err := l.fs.WriteFileAtomic(l.reservePath, make([]byte, l.reserveBytes)); err != nil {
		return fmt.Errorf("keep space for the group's log: %w", err)
	}
	l.hasReserve = true
	return nil
}

// found is what the own log has.
type found struct {
	header
	// previousVote is that of the last record but one, or of the only record.
	previousVote ballot
	base         *State  // nil: it has no record
	marks        []*mark // behind it
}

// read reads all records. The first ones may have marks of which only a later base says that they
// are forgotten.
func (l *ownLog) read() (f found, err error) {
	err = l.Batches(l.Start(), l.End(), func(b batch.Batch) error {
		stored, _, err := batch.ParseRecord(b.Records())
		if err != nil {
			return err
		}
		r, err := decodeRecord(stored.Value)
		if err == nil {
			err = f.take(r, b.BaseOffset())
		}
		if err != nil {
			return fmt.Errorf("offset %d: %w", b.BaseOffset(), err)
		}
		return nil
	})
	if err != nil || l.End() == 0 {
		return f, err
	}
	if f.base == nil {
		return f, fmt.Errorf("%w: it has no state to begin with", ErrFormat)
	}
	for i, m := range f.marks {
		if want := f.base.index + 1 + Index(i); m.index() != want {
			return f, fmt.Errorf("%w: mark %d is missing", ErrFormat, want)
		}
	}
	return f, nil
}

func (f *found) take(r *record, at Offset) error {
	if f.member == 0 {
		f.header = r.header
	}
	f.previousVote, f.header = ballot{f.term, f.vote}, r.header
	for n := len(f.marks); n > 0 && f.marks[n-1].index() > r.keep; n-- {
		f.marks = f.marks[:n-1]
	}
	if r.base != nil {
		f.base = r.base
		f.marks = slices.DeleteFunc(f.marks, func(m *mark) bool { return m.index() <= r.base.index })
	}
	for _, e := range r.entries {
		m, err := decodeMark(e)
		if err != nil {
			return err
		}
		m.written = at
		f.marks = append(f.marks, m)
	}
	return nil
}
