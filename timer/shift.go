package timer

import (
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/chronosdb/chronosdb/log/batch"
)

// shiftEntriesMax bounds the entries that one turn's lock is held for.
const shiftEntriesMax = 256

// noteShift notes that a range is about to shift. It is durable once the index was flushed.
func (s *Schedule) noteShift(sh Shift) error {
	s.turn.Lock()
	defer s.turn.Unlock()
	if s.turn.failed != nil {
		return s.turn.failed
	}
	s.turn.applied.Shift = sh
	applied := s.turn.limbo.replayed(s.turn.applied)
	if err := s.o.Index.Apply(s.o.Partition, &Change{Applied: &applied}); err != nil {
		return s.failLocked(err)
	}
	return nil
}

// touched are the staging offsets, below a bound, whose entries have changed since the pass over
// the staging log began: all others are as the pass has found them, and need not be looked up. nil
// notes nothing.
type touched struct {
	below   Offset
	offsets *roaring64.Bitmap
}

// note takes a change of the index.
func (t *touched) note(c *Change) {
	if t == nil {
		return
	}
	for i := range c.Remove {
		t.add(c.Remove[i].Offset)
	}
	for i := range c.Update {
		t.add(c.Update[i].Offset)
	}
}

func (t *touched) add(o Offset) {
	if o < t.below {
		t.offsets.Add(uint64(o))
	}
}

// has says whether an entry must be looked up.
func (t *touched) has(o Offset) bool { return t == nil || t.offsets.Contains(uint64(o)) }

// shiftEntries corrects where the index says that records lie, which it had when the pass began.
// They are as their decisions and batches say.
func (s *Schedule) shiftEntries(entries []Entry) error {
	s.turn.Lock()
	defer s.turn.Unlock()
	if s.turn.failed != nil {
		return s.turn.failed
	}
	if err := s.shiftLocked(entries); err != nil {
		return s.failLocked(err)
	}
	return nil
}

// eachShifted calls fn with the entries that the range's records have by their decisions, some at a
// time, as far as their batches and they are wanted.
func (s *Schedule) eachShifted(
	sh Shift, wanted func(base Offset) bool, waits func(e Entry) bool, fn func(entries []Entry) error,
) error {
	var entries []Entry
	return s.o.Staging.Batches(sh.From, sh.To, func(b batch.Batch) (err error) {
		if b.Kind() != batch.KindStaged || !wanted(b.BaseOffset()) {
			return nil
		}
		if entries, err = appendEntries(entries[:0], b); err != nil {
			return err
		}
		entries = slices.DeleteFunc(entries, func(e Entry) bool { return !waits(e) })
		for left := entries; len(left) > 0 && err == nil; {
			n := min(len(left), shiftEntriesMax)
			err = fn(left[:n])
			left = left[n:]
		}
		return err
	})
}

// shiftLocked corrects entries in the index and in memory.
func (s *Schedule) shiftLocked(entries []Entry) error {
	var c Change
	for i := range entries {
		e := entries[i]
		if s.turn.touched.has(e.Offset) {
			now, ok, err := s.pendingEntry(e)
			if err != nil {
				return err
			}
			if !ok || now.At == e.At {
				continue
			}
			now.At = e.At
			e = now
		}
		c.Update = append(c.Update, e)
		s.shiftInMemory(e)
	}
	s.turn.near.bury()
	if len(c.Update) == 0 {
		return nil
	}
	return s.o.Index.Apply(s.o.Partition, &c)
}

// pendingEntry returns the entry of the index for a record, of which it gets the one by its
// decision.
func (s *Schedule) pendingEntry(staged Entry) (e Entry, ok bool, err error) {
	if e, ok, err = s.o.Index.Get(s.o.Partition, staged.Key); ok || err != nil {
		return e, ok, err
	}
	pl, ok, err := s.o.Index.Place(s.o.Partition, staged.Position)
	if err != nil || !ok {
		return Entry{}, false, err
	}
	return s.o.Index.Get(s.o.Partition, pl.Key)
}

// shiftInMemory corrects an entry of the index wherever a turn may have it.
func (s *Schedule) shiftInMemory(e Entry) {
	t := &s.turn
	if l, ok := t.limbo.entries[e.Position]; ok {
		l.At = e.At
		t.limbo.entries[e.Position] = l
		return
	}
	if f := t.flying[e.Position]; f != nil {
		f.At = e.At
		return
	}
	if !e.Flags.has(EntryDoomed) {
		t.near.correct(e)
	}
}

// finishShift corrects the index that a start has found, if a crash has interrupted that.
func (s *Schedule) finishShift(a *Applied) error {
	if err := s.eachInShift(a.Shift, s.shiftLocked); err != nil {
		return err
	}
	a.Shift = Shift{}
	return nil
}

// resumeShift does what a pass that met an error has left.
func (s *Schedule) resumeShift() error {
	sh := s.Applied().Shift
	if sh.isNone() {
		return nil
	}
	if err := s.eachInShift(sh, s.shiftEntries); err != nil {
		return err
	}
	return s.noteShift(Shift{})
}

// eachInShift is eachShifted for all records of a range, if there is one.
func (s *Schedule) eachInShift(sh Shift, fn func(entries []Entry) error) error {
	if sh.From = max(sh.From, s.o.Staging.Start()); sh.isNone() {
		return nil
	}
	return s.eachShifted(sh, func(Offset) bool { return true }, func(Entry) bool { return true }, fn)
}
