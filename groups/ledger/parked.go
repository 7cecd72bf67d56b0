package ledger

import (
	"cmp"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// A record that waits for its retry or its dead letter is parked: it moves from Ledger.entries into
// a share.State, where it takes about eight bytes. It is loaded into an entry again when it is
// needed. The cost of a request thus depends on the number of locks, and hardly on the number of
// waiting records.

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

// shouldPark reports whether the record is in its backoff, or is dead and not being dead-lettered
// yet.
func (e *entry) shouldPark() bool {
	return e.phase.AwaitsRetry() && e.until != 0 || e.phase.IsDead() && !e.isDeadLettering
}

func (l *Ledger) setParked(s share.State) {
	l.parked, l.parkedDue, l.parkedDead = s, s.FirstDue(), s.Stats(never).Dead
}

// load moves parked records into entries. Any retries among them must be due.
func (l *Ledger) load(spans []share.Span) {
	if len(spans) == 0 {
		return
	}
	var loaded []entry
	var removed share.Builder
	for _, span := range spans {
		removed.Add(share.Span{First: span.First, Last: span.Last})
		for offset := span.First; offset <= span.Last; offset++ {
			loaded = append(loaded, entry{offset: offset, phase: span.Phase, count: span.Count})
			l.updateCounts(&loaded[len(loaded)-1], 1)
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

// loadAt returns when the next parked retries are to be loaded.
func (l *Ledger) loadAt() clock.UnixMs {
	if l.ready >= readyMax/2 || l.parkedDue == never {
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
	if l.ages = l.ages[l.ageOf(l.start()):]; len(l.ages) == agesMax {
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
