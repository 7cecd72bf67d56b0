package timer

import (
	"errors"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/idfilter"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file writes and reads the rows of schedule IDs (index.Row), from which share groups learn
// that a delivered record was cancelled or replaced. See "Jobs" in DESIGN.md.

const (
	// rowsPerPage is the number of rows that one read of the index lists.
	rowsPerPage = 4096
	// risenMax bounds Risen.IDs.
	risenMax = 65_536
)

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
	id := string(c.ID)
	if c.Op.VoidsByID() {
		id = string(batch.WithoutQuotes(c.ID)) // A delivery has the ID in this form.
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
	if c.Op == staging.OpPin {
		r.PinnedAt = max(r.PinnedAt, c.Key.Due)
	} else if cutoff.Compare(c.Key.Position) < 0 {
		*cutoff, r.HasRisen = c.Key.Position, true
	}
	r.At = max(r.At, at)
	ap.rows[id] = r
	return nil
}

// rows is what a leader has in memory about the rows in its index.
type rows struct {
	// end is the staging offset after the last batch with a cutoff that this leader has appended.
	end atomic.Int64

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		// ready is nil until the rows have been read, and next unless they are being read.
		ready, next *rowSummary
		risen       Risen
	}
}

// rowSummary rules out the IDs that have no row, without a read of the index.
type rowSummary struct {
	cutoffs, pins       idfilter.Filter
	hasCutoffs, hasPins bool
	hasPrefixes         bool
	hasPrefixOf         [staging.CommandIDMax + 1]bool // by length
}

func (m *rowSummary) add(r *index.Row) {
	if m == nil || r.Deleted {
		return
	}
	hash := []uint64{idfilter.Hash(r.ID)}
	if r.PinnedAt != 0 {
		m.pins.AddNew(hash)
		m.hasPins = true
	}
	if r.HasCutoff() {
		m.cutoffs.AddNew(hash)
		m.hasCutoffs = true
	}
	if r.Prefixed != (entry.Position{}) {
		m.hasPrefixOf[len(r.ID)], m.hasPrefixes = true, true
	}
}

// Risen describes the cutoffs that have risen, so that share groups can drop the void jobs early.
type Risen struct {
	IDs     []string
	IsAll   bool // any ID may be affected, and IDs is empty
	HasDead bool // a dead letter may be affected
}

// IsEmpty reports whether no cutoff has risen.
func (r *Risen) IsEmpty() bool { return len(r.IDs) == 0 && !r.IsAll }

// Add adds what another Risen describes.
func (r *Risen) Add(more Risen) {
	r.IDs, r.HasDead = append(r.IDs, more.IDs...), r.HasDead || more.HasDead
	r.IsAll = r.IsAll || more.IsAll || len(r.IDs) > risenMax
	if r.IsAll {
		r.IDs = nil
	}
}

func risenOf(r *index.Row) Risen {
	isPrefix := r.Prefixed != entry.Position{}
	return Risen{IDs: []string{r.ID}, IsAll: isPrefix, HasDead: isPrefix || r.PinnedAt != 0}
}

// TakeRisen returns the cutoffs that have risen since its last call. A new leader reports all.
func (s *Schedule) TakeRisen() (risen Risen) {
	s.rows.mu.Lock()
	defer s.rows.mu.Unlock()
	risen, s.rows.mu.risen = s.rows.mu.risen, Risen{}
	return risen
}

// noteRows is called after a leader's index has stored rows, and before it reports that progress.
func (s *Schedule) noteRows(changed []index.Row) {
	mu := &s.rows.mu
	mu.Lock()
	for i := range changed {
		mu.ready.add(&changed[i])
		mu.next.add(&changed[i])
		if changed[i].HasRisen {
			mu.risen.Add(risenOf(&changed[i]))
		}
	}
	hasRisen := !mu.risen.IsEmpty()
	mu.Unlock()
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

// summarizeRows fills next, which the caller has made rows.mu.next, and then installs it. After a
// failure, lookups go on without it.
func (s *Schedule) summarizeRows(next *rowSummary) {
	mu := &s.rows.mu
	err := s.eachRowPage(func(page []index.Row) error {
		mu.Lock()
		defer mu.Unlock()
		if mu.next != next || s.isStopping() {
			return errSuperseded
		}
		for i := range page {
			next.add(&page[i])
			if mu.ready == nil && page[i].HasCutoff() {
				mu.risen.Add(risenOf(&page[i]))
			}
		}
		return nil
	})
	mu.Lock()
	if err == nil && mu.next == next {
		mu.ready, mu.next = next, nil
	}
	hasRisen := !mu.risen.IsEmpty()
	mu.Unlock()
	if hasRisen {
		s.o.OnCutoffs()
	}
}

// ExpectCutoffs registers a batch with cutoffs that ends at a staging offset. Like Fence, it is
// called under the lock of the append.
func (s *Schedule) ExpectCutoffs(end Offset) { raise(&s.rows.end, end) }

func (s *Schedule) hasUnappliedCutoffs() bool { return !s.hasApplied(Offset(s.rows.end.Load())) }

// HasCutoffs returns false if no delivered record is void.
func (s *Schedule) HasCutoffs() bool {
	if s.hasUnappliedCutoffs() { // Check this first, because cutoffs move from the log to the rows.
		return true
	}
	s.rows.mu.Lock()
	defer s.rows.mu.Unlock()
	return s.rows.mu.ready == nil || s.rows.mu.ready.hasCutoffs
}

// IsCurrentFor reports whether Cutoffs has seen every batch that concerns an ID. Otherwise the
// caller must call UpdateIndex first.
func (s *Schedule) IsCurrentFor(id []byte) bool {
	if isRecovering := s.IsRecovering(); isRecovering || !s.hasUnappliedCutoffs() {
		return !isRecovering
	}
	_, isFenced := s.fence.blocked(idfilter.HashBytes(id))
	return !isFenced
}

// Cutoffs returns the cutoffs that the index has for a delivered schedule ID. It may read the disk.
func (s *Schedule) Cutoffs(id []byte) (c entry.Cutoffs, _ error) {
	var few [4]int
	lengths := few[:0] // of the beginnings of id that may have a row
	s.rows.mu.Lock()
	shortest, m := 1, s.rows.mu.ready
	if m != nil && !m.hasPrefixes {
		shortest = max(len(id), 1)
	}
	for n := shortest; n <= min(len(id), staging.CommandIDMax); n++ {
		if m == nil || (n == len(id) || m.hasPrefixOf[n]) &&
			m.cutoffs.HasHash(idfilter.HashBytes(id[:n])) {
			lengths = append(lengths, n)
		}
	}
	s.rows.mu.Unlock()
	for _, n := range lengths {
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
	s.rows.mu.Lock()
	defer s.rows.mu.Unlock()
	return s.rows.mu.ready == nil || s.rows.mu.ready.pins.HasHash(hash)
}
