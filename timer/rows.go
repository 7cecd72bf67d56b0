package timer

import (
	"errors"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/idfilter"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file writes and reads the rows of schedule IDs (index.Row), from which share groups learn
// that a delivered record was cancelled or replaced. See "Jobs" in DESIGN.md.

// rowsPerPage is the number of rows that one read of the index lists.
const rowsPerPage = 4096

// voidEarlier applies the cutoff that a staged record at p sets in its own partition, if any.
func (ap *applier) voidEarlier(d *staging.Decision, p entry.Position) error {
	if d.Voids()&staging.VoidsHere == 0 {
		return nil
	}
	options, err := d.Options()
	if err != nil {
		return err
	}
	return ap.changeRow(new(options.Cutoff(p)), p.Offset)
}

// changeRow applies a command at a staging offset to the row of its ID.
func (ap *applier) changeRow(c *staging.Command, at Offset) (err error) {
	if c.Op == staging.OpMark {
		return nil
	}
	id := string(c.ID)
	if c.Op.VoidsByID() {
		id = string(batch.WithoutQuotes(c.ID)) // A delivery has the ID in this form.
	}
	var completed *entry.Completions
	if c.Op == staging.OpCompleteJobs {
		if id, completed, err = c.Completions(); err != nil {
			return err
		}
	}
	r, ok := ap.rows[id]
	if !ok {
		if r, err = ap.index.Row(ap.p, id); err != nil {
			return err
		}
	}
	cutoff := &r.Cancelled
	if c.Op == staging.OpReplaceJobs {
		cutoff = &r.Replaced
	} else if c.Op == staging.OpCancelJobsByPrefix {
		cutoff = &r.Prefixed
	}
	switch {
	case c.Op == staging.OpPin:
		r.PinnedAt = max(r.PinnedAt, c.Key.Due)
	case c.Op == staging.OpKeepRow:
		r.KeptFor, r.KeptTo = entry.Later(r.KeptFor, c.Key.Position), max(r.KeptTo, Offset(c.Key.Due))
	case c.Op == staging.OpCompleteJobs:
		r.Completed = r.Completed.With(completed)
	case cutoff.Compare(c.Key.Position) < 0:
		*cutoff, r.HasRisen = c.Key.Position, true
	}
	r.At = max(r.At, at)
	ap.rows[id] = r
	return nil
}

// TakeRisen returns the cutoffs that have risen since its last call. A new leader reports all.
func (s *Schedule) TakeRisen() Risen { return s.rows.takeRisen() }

// RepeatRisen makes TakeRisen report pinned IDs again.
func (s *Schedule) RepeatRisen(ids []string) {
	s.rows.addRisen(Risen{IDs: ids, HasDead: true})
	s.o.OnCutoffs()
}

// noteRows is called after a leader's index has stored rows, and before it reports that progress.
func (s *Schedule) noteRows(changed []index.Row) {
	hasRisen := s.rows.addChanged(changed)
	s.completions.forgetStored(changed)
	s.needFloor()
	if hasRisen {
		s.o.OnCutoffs()
	}
}

// eachRowPage calls visit with all rows, a page at a time. The rows may change in between.
func (s *Schedule) eachRowPage(visit func(page []index.Row) error) error {
	for from := ""; ; {
		page, err := s.index.ListRows(s.partition, from, rowsPerPage)
		if err != nil || len(page) == 0 {
			return err
		}
		from = page[len(page)-1].ID + "\x00"
		if err := visit(page); err != nil || len(page) < rowsPerPage {
			return err
		}
	}
}

// errSuperseded ends a reading of the rows whose result is no longer wanted.
var errSuperseded = errors.New("the leadership has ended, or the rows are being read again")

// readRows builds the summary of a leader's rows, if it has none or if isStale is set. After a
// failure, lookups go on without it.
func (s *Schedule) readRows(isStale bool) {
	if isNeeded := isStale || !s.rows.hasSummary(); !isNeeded || s.IsRecovering() {
		return
	}
	var next *rowSummary
	s.step.Lock() // A follower's changes would not reach the summary.
	if s.step.role == roleLeader {
		next = s.rows.beginSummary()
	}
	s.step.Unlock()
	if next == nil {
		return
	}
	err := s.eachRowPage(func(page []index.Row) error {
		if s.isStopping() {
			return errSuperseded
		}
		if isCurrent := s.rows.addPage(next, page); !isCurrent {
			return errSuperseded
		}
		return nil
	})
	if hasRisen := s.rows.endSummary(next, err == nil); hasRisen {
		s.o.OnCutoffs()
	}
}

// ExpectCutoffs registers a batch with cutoffs that ends at a staging offset. Like Fence, it is
// called under the lock of the append.
func (s *Schedule) ExpectCutoffs(end Offset) { s.rows.expect(end) }

// ExpectUnfencedCutoffs is ExpectCutoffs for a batch whose IDs are not in the fence.
func (s *Schedule) ExpectUnfencedCutoffs(end Offset) {
	raise(&s.rows.unfencedEnd, end)
	s.rows.expect(end)
}

func (s *Schedule) hasUnappliedCutoffs() bool { return !s.hasApplied(s.rows.expectedEnd()) }

// HasCutoffs returns false if no delivered record is void.
func (s *Schedule) HasCutoffs() bool {
	if s.hasUnappliedCutoffs() { // Check this first, because cutoffs move from the log to the rows.
		return true
	}
	return s.rows.mayHaveCutoffs()
}

// IsCurrentFor reports whether Cutoffs has seen every batch that concerns an ID. Otherwise the
// caller must call UpdateIndex first.
func (s *Schedule) IsCurrentFor(id []byte) bool {
	if isRecovering := s.IsRecovering(); isRecovering || !s.hasUnappliedCutoffs() {
		return !isRecovering
	}
	_, isFenced := s.fence.blocked(idfilter.HashBytes(id))
	return !isFenced && s.hasApplied(Offset(s.rows.unfencedEnd.Load()))
}

// Cutoffs returns the cutoffs that the index has for a delivered schedule ID. It may read the disk.
func (s *Schedule) Cutoffs(id []byte) (c entry.Cutoffs, _ error) {
	var few [4]int
	for _, n := range s.rows.appendLengths(few[:0], id) {
		r, err := s.index.Row(s.partition, string(id[:n]))
		if err != nil {
			return c, err
		}
		c.Cancelled = entry.Later(c.Cancelled, r.Prefixed)
		if n == len(id) {
			c.Cancelled, c.Replaced = entry.Later(c.Cancelled, r.Cancelled), r.Replaced
		}
	}
	return c, nil
}

// MayHaveDead reports whether a job with the hashed ID may have a dead letter.
func (s *Schedule) MayHaveDead(hash uint64) bool {
	return s.jobFloor.HasUnpinned() || s.rows.mayHavePin(hash)
}

// MayHavePins returns false if no row has a pin.
func (s *Schedule) MayHavePins() bool { return s.rows.mayHavePins() }

// IsPinned reports whether the index has a pin of a schedule ID. It reads the disk.
func (s *Schedule) IsPinned(id string) (bool, error) {
	r, err := s.index.Row(s.partition, id)
	return r.PinnedAt != 0, err
}
