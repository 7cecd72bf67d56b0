package timer

import (
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// relocateEntriesMax bounds the entries that one step's lock is held for.
const relocateEntriesMax = 256

// noteRelocation notes that the records of a range are about to be relocated. It is durable once
// the index was flushed.
func (s *Schedule) noteRelocation(moving index.Relocation) error {
	s.step.Lock()
	defer s.step.Unlock()
	if s.step.failed != nil {
		return s.step.failed
	}
	s.step.applied.Relocation, s.step.hasCleaned = moving, true
	applied := s.step.awaiting.replayed(s.step.applied)
	if err := s.index.Apply(s.partition, &index.Change{Applied: &applied}); err != nil {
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
func (t *touched) note(c *index.Change) {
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

// relocateEntries corrects where the index says that records lie, which it had when the pass began.
// They are as their decisions and batches say.
func (s *Schedule) relocateEntries(entries []entry.Entry) error {
	s.step.Lock()
	defer s.step.Unlock()
	if s.step.failed != nil {
		return s.step.failed
	}
	if err := s.relocateLocked(entries); err != nil {
		return s.failLocked(err)
	}
	return nil
}

// eachRelocated calls fn with the entries that the range's records have by their decisions, some at
// a time, as far as their batches and they are wanted.
func (s *Schedule) eachRelocated(
	moving index.Relocation, wanted func(base Offset) bool, waits func(e entry.Entry) bool,
	fn func(entries []entry.Entry) error,
) error {
	var entries []entry.Entry
	return s.stagingLog.Batches(moving.From, moving.To, func(b batch.Batch) (err error) {
		if b.Kind() != batch.KindStaged || !wanted(b.BaseOffset()) {
			return nil
		}
		if entries, err = staging.AppendEntries(entries[:0], b); err != nil {
			return err
		}
		entries = slices.DeleteFunc(entries, func(e entry.Entry) bool { return !waits(e) })
		for left := entries; len(left) > 0 && err == nil; {
			n := min(len(left), relocateEntriesMax)
			err = fn(left[:n])
			left = left[n:]
		}
		return err
	})
}

// relocateLocked corrects entries in the index and in memory.
func (s *Schedule) relocateLocked(entries []entry.Entry) error {
	var c index.Change
	for i := range entries {
		e := entries[i]
		if s.step.touched.has(e.Offset) {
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
		s.relocateInMemory(e)
	}
	s.step.window.Sweep()
	if len(c.Update) == 0 {
		return nil
	}
	return s.index.Apply(s.partition, &c)
}

// pendingEntry returns the entry of the index for a record, of which it gets the one by its
// decision.
func (s *Schedule) pendingEntry(staged entry.Entry) (e entry.Entry, ok bool, err error) {
	if e, ok, err = s.index.Get(s.partition, staged.Key); ok || err != nil {
		return e, ok, err
	}
	pl, ok, err := s.index.Place(s.partition, staged.Position)
	if err != nil || !ok {
		return entry.Entry{}, false, err
	}
	return s.index.Get(s.partition, pl.Key)
}

// relocateInMemory corrects an entry of the index wherever a step may have it.
func (s *Schedule) relocateInMemory(e entry.Entry) {
	st := &s.step
	if l, ok := st.awaiting.entries[e.Position]; ok {
		l.At = e.At
		st.awaiting.entries[e.Position] = l
		return
	}
	if f := st.inFlight[e.Position]; f != nil {
		f.At = e.At
		return
	}
	if !e.Flags.Has(entry.Doomed) {
		st.window.Correct(e)
	}
}

// finishRelocation corrects the index that a start has found, if a crash has interrupted that.
func (s *Schedule) finishRelocation(a *index.Applied) error {
	if err := s.eachInRelocation(a.Relocation, s.relocateLocked); err != nil {
		return err
	}
	a.Relocation = index.Relocation{}
	return nil
}

// resumeRelocation does what a pass that met an error has left.
func (s *Schedule) resumeRelocation() error {
	moving := s.Applied().Relocation
	if moving.IsNone() {
		return nil
	}
	if err := s.eachInRelocation(moving, s.relocateEntries); err != nil {
		return err
	}
	return s.noteRelocation(index.Relocation{})
}

// eachInRelocation is eachRelocated for all records of a range, if there is one.
func (s *Schedule) eachInRelocation(
	moving index.Relocation, fn func(entries []entry.Entry) error,
) error {
	if moving.From = max(moving.From, s.stagingLog.Start()); moving.IsNone() {
		return nil
	}
	everyBatch := func(Offset) bool { return true }
	return s.eachRelocated(moving, everyBatch, func(entry.Entry) bool { return true }, fn)
}
