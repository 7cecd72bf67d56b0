package ledger

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// A record that waits for its retry, its key or its dead letter is parked: it moves from
// Ledger.entries into a share.State, where it takes about eight bytes. It is loaded into an entry
// again when it is needed. The cost of a request thus depends on the number of locks, and hardly on
// the number of waiting records.

const (
	// readyMax is how many due records are loaded at once. More are loaded when fewer than half that
	// number are ready.
	readyMax = 2048
	// The interval between loads grows by 1 ms for every parkedPerMs parked records, because each load
	// scans the summaries of all pages.
	parkedPerMs = 250_000
	// agesMax bounds Ledger.ages.
	agesMax = 4096
)

// shouldPark reports whether the record is blocked, is in its backoff or in line, or is dead and
// not being dead-lettered yet.
func (e *entry) shouldPark() bool {
	return e.phase == share.Blocked || e.phase.AwaitsRetry() && e.until != 0 ||
		e.phase.IsDead() && !e.isDeadLettering
}

func (l *Ledger) setParked(s share.State) {
	l.parked, l.parkedDead = s, s.Stats(never).Dead
	if l.lanes != nil {
		l.parkedDue = s.FirstBackoffEnd()
	} else {
		l.parkedDue = s.FirstDue()
	}
}

// load moves parked records into entries. Any retries among them become ready, or get in line.
func (l *Ledger) load(spans []share.Span) {
	if len(spans) == 0 {
		return
	}
	var loaded []entry
	var removed share.Builder
	for _, span := range spans {
		removed.Add(share.Span{First: span.First, Last: span.Last})
		e := entry{phase: span.Phase, count: span.Count, sparedBelow: span.SparedBelow}
		if span.Phase == share.Acquired {
			e.isExclusive = span.Due&share.FlagExclusive != 0
			e.isCancelled = span.Due&share.FlagCancelled != 0
			if lease := Owner(span.Due >> share.LeaseShift); lease.IsLease() {
				e.owner = lease
			}
		}
		for e.offset = span.First; e.offset <= span.Last; e.offset++ {
			if l.lanes != nil && span.Phase.AwaitsRetry() {
				l.lineUp(&e, span.Due)
			}
			loaded = append(loaded, e)
			l.updateCounts(&e, 1)
		}
	}
	l.setParked(l.parked.With(removed.State(l.next)))
	// The two sorted lists are merged in place, from their ends.
	old := len(l.entries)
	l.entries = append(l.entries, loaded...)
	for rest := len(loaded); rest > 0; {
		if to := &l.entries[old+rest-1]; old > 0 && l.entries[old-1].offset > loaded[rest-1].offset {
			*to, old = l.entries[old-1], old-1
		} else {
			*to, rest = loaded[rest-1], rest-1
		}
	}
}

// entryAt returns the entry of an unfinished record, or nil if the record is finished or parked.
func (l *Ledger) entryAt(offset batch.Offset) *entry {
	rest := l.from(offset)
	if len(rest) > 0 && rest[0].offset == offset && rest[0].phase != share.Done {
		return &rest[0]
	}
	return nil
}

// unfinished yields the unfinished records from first up to end, in offset order. The entry is nil
// for a span of parked records. The ledger must not change meanwhile.
func (l *Ledger) unfinished(first, end batch.Offset) iter.Seq2[share.Span, *entry] {
	return func(yield func(share.Span, *entry) bool) {
		rest := l.from(first)
		yieldBelow := func(limit batch.Offset) bool {
			for ; len(rest) > 0 && rest[0].offset < limit; rest = rest[1:] {
				if e := &rest[0]; e.phase != share.Done && !yield(e.span(), e) {
					return false
				}
			}
			return true
		}
		for span := range l.parked.Between(first, end) {
			if !yieldBelow(span.First) || !yield(span, nil) {
				return
			}
		}
		yieldBelow(end)
	}
}

// loadAt returns when the next parked retries are to be loaded.
func (l *Ledger) loadAt() clock.UnixMs {
	if l.ready+l.lined >= readyMax/2 || l.parkedDue == never {
		return never
	}
	step := clock.UnixMs(1 + l.parked.Len()/parkedPerMs)
	return (l.parkedDue + step - 1) / step * step
}

// age records when the ledger began to track the offsets starting at from.
type age struct {
	from  batch.Offset
	since time.Duration
}

// sampleAge adds a sample to l.ages, at most once a second. It is called before new records are
// acquired.
func (l *Ledger) sampleAge(at Moment) {
	if at.Running-l.ages[len(l.ages)-1].since < time.Second {
		return
	}
	l.ages = l.ages[l.ageOf(l.start()):]
	if len(l.ages) == agesMax {
		// Thin out the samples. The oldest record is so old that the lost precision does not matter.
		step := (at.Running - l.ages[0].since) / (agesMax / 2)
		l.ages = slices.CompactFunc(l.ages, func(a, b age) bool { return a.since/step == b.since/step })
	}
	l.ages = append(l.ages, age{l.next, at.Running})
}

func (l *Ledger) ageOf(offset batch.Offset) int {
	i, _ := slices.BinarySearchFunc(l.ages, offset+1, func(a age, offset batch.Offset) int {
		return cmp.Compare(a.from, offset)
	})
	return max(i-1, 0)
}
