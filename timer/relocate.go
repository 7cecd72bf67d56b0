package timer

import (
	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file corrects the byte positions of entries and facts after cleaning has removed other
// records from their batches. An entry.Position is the identity of a record, and does not change. A
// step is one round of the schedule's work, and runs under the step lock. The window holds the
// index entries that are due soon in memory.

// relocateEntriesMax limits the entries corrected per acquisition of the step lock.
const relocateEntriesMax = 256

// relocated has some records of a rewritten batch, with their new byte positions.
type relocated struct {
	entries []entry.Entry
	facts   []index.Fact // only the large ones, because no other is read from the staging log
}

// add notes a record of b.
func (r *relocated) add(b batch.Batch, e entry.Entry, action staging.Action) error {
	if action != staging.ActionKeep {
		r.entries = append(r.entries, e)
		return nil
	}
	rec, _, err := batch.ParseRecord(b[e.At:][:e.Length])
	if err == nil && len(rec.Value) > index.InlineBytesMax {
		r.facts = append(r.facts, index.Fact{Key: string(rec.Key), Entry: e, IsLarge: true})
	}
	return err
}

// setRelocation stores in the index the staging range whose records are about to change their byte
// positions because of cleaning. An empty range clears it. The range is durable after the next
// index flush.
func (s *Schedule) setRelocation(moving index.Relocation) error {
	s.step.Lock()
	defer s.step.Unlock()
	if s.step.failed != nil {
		return s.step.failed
	}
	s.step.applied.Relocation, s.step.hasCleaned = moving, true
	if err := s.storeChange(&index.Change{}, &s.step.applied); err != nil {
		return s.failLocked(err)
	}
	return nil
}

// touched tracks the staging offsets whose index entries have changed since the cleaning pass
// began. All other entries can be derived from the staging log without a lookup. A nil *touched
// tracks nothing and treats every entry as changed.
type touched struct {
	below   Offset
	offsets *roaring64.Bitmap
}

// track records the offsets that c removes or updates.
func (t *touched) track(c *index.Change) {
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

// has reports whether the entry at offset o must be looked up.
func (t *touched) has(o Offset) bool { return t == nil || t.offsets.Contains(uint64(o)) }

// relocateEntries corrects the byte positions of records that were pending when the pass began. The
// given entries are derived from the rewritten batches.
func (s *Schedule) relocateEntries(r relocated) error {
	s.step.Lock()
	defer s.step.Unlock()
	if s.step.failed != nil {
		return s.step.failed
	}
	if err := s.relocateLocked(r); err != nil {
		return s.failLocked(err)
	}
	return nil
}

// eachRelocated reads the staged batches in a range and calls fn with their entries, in chunks.
// wanted selects the batches, and isPending selects the entries.
func (s *Schedule) eachRelocated(
	moving index.Relocation, wanted func(base Offset) bool, isPending func(e entry.Entry) bool,
	fn func(r relocated) error,
) error {
	var r relocated
	return s.stagingLog.Batches(moving.From, moving.To, func(b batch.Batch) error {
		if b.Kind() != batch.KindStaged || !wanted(b.BaseOffset()) {
			return nil
		}
		for w := staging.Walk(b); ; {
			e, d, hasRecord, err := w.Next()
			if hasRecord && isPending(e) {
				err = r.add(b, e, d.Action)
			}
			count := len(r.entries) + len(r.facts)
			isDue := count == relocateEntriesMax || count > 0 && !hasRecord
			if err == nil && isDue {
				err = fn(r)
				r = relocated{r.entries[:0], r.facts[:0]}
			}
			if err != nil || !hasRecord {
				return err
			}
		}
	})
}

// relocateLocked corrects entries in the index and in memory, and facts in the index.
func (s *Schedule) relocateLocked(r relocated) error {
	var c index.Change
	for _, f := range r.facts {
		current, err := s.index.Fact(s.partition, f.Key)
		if err != nil {
			return err
		}
		isSame := !current.Deleted && current.Entry.Position == f.Entry.Position
		if isSame && current.Entry.At != f.Entry.At {
			c.Facts = append(c.Facts, f)
		}
	}
	for _, e := range r.entries {
		if s.step.touched.has(e.Offset) {
			current, ok, err := s.pendingEntry(e)
			if err != nil {
				return err
			}
			if !ok || current.At == e.At {
				continue
			}
			current.At = e.At
			e = current
		}
		c.Update = append(c.Update, e)
		s.relocateInMemory(e)
	}
	s.step.window.Sweep()
	if c.Len() == 0 {
		return nil
	}
	return s.index.Apply(s.partition, &c)
}

// pendingEntry returns a record's current index entry, given the entry derived from its staged
// batch.
func (s *Schedule) pendingEntry(staged entry.Entry) (e entry.Entry, ok bool, err error) {
	if e, ok, err = s.index.Get(s.partition, staged.Key); ok || err != nil {
		return e, ok, err
	}
	ov, ok, err := s.index.Override(s.partition, staged.Position)
	if err != nil || !ok {
		return entry.Entry{}, false, err
	}
	return s.index.Get(s.partition, ov.Key)
}

// relocateInMemory corrects the copy of an entry in the deferred set, the in-flight table or the
// window.
func (s *Schedule) relocateInMemory(e entry.Entry) {
	st := &s.step
	if deferred := st.deferred.entries.Get(e.Position); deferred != nil {
		deferred.At = e.At
		return
	}
	if f := st.inFlight.Get(e.Position); f != nil {
		f.At = e.At
		return
	}
	if !e.Flags.Has(entry.CancelledInFlight) {
		st.window.Update(e)
	}
}

// finishRelocation completes a relocation that a crash interrupted.
func (s *Schedule) finishRelocation(a *index.Applied) error {
	if err := s.eachInRelocation(a.Relocation, s.relocateLocked); err != nil {
		return err
	}
	a.Relocation = index.Relocation{}
	return nil
}

// resumeRelocation completes a relocation that a failed pass left unfinished.
func (s *Schedule) resumeRelocation() error {
	moving := s.Applied().Relocation
	if moving.IsNone() {
		return nil
	}
	if err := s.eachInRelocation(moving, s.relocateEntries); err != nil {
		return err
	}
	return s.setRelocation(index.Relocation{})
}

// eachInRelocation calls eachRelocated for all records in the range, which may be empty.
func (s *Schedule) eachInRelocation(
	moving index.Relocation, fn func(r relocated) error,
) error {
	moving.From = max(moving.From, s.stagingLog.Start())
	if moving.IsNone() {
		return nil
	}
	everyBatch := func(Offset) bool { return true }
	return s.eachRelocated(moving, everyBatch, func(entry.Entry) bool { return true }, fn)
}
