package ledger

import (
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// Counts are what has happened to records.
type Counts struct {
	Delivered, Redelivered int64 // the first includes the second
	Accepted, Released     int64
	Rejected, Expired      int64 // the latter are locks that ran out
	// Archived is the sum of Buried, which have a dead letter, and Dropped, which have none.
	Archived, Buried int64
	Dropped          [share.DropReasons]int64
	// Late were accepted by a member that had lost their locks.
	Late int64
}

// TakeCounts returns what has happened since it was last called.
func (l *Ledger) TakeCounts() (c Counts) {
	c, l.counts = l.counts, Counts{}
	return c
}

// Totals returns the totals that belong to the current state.
func (l *Ledger) Totals() share.Totals { return l.totals }

// Report names the records that an operator should hear of.
type Report struct {
	Dropped [share.DropReasons]Offsets
	Late    Offsets
}

// rangesMax bounds Offsets.Ranges.
const rangesMax = 200

// Offsets are some records of a partition.
type Offsets struct {
	Records int64
	// Ranges has the first and last offsets of the first so many runs. Omitted are in none of them.
	Ranges  [][2]batch.Offset
	Omitted int64
}

func (o *Offsets) add(first, last batch.Offset) {
	o.Records += int64(last-first) + 1
	switch n := len(o.Ranges); {
	case n > 0 && o.Ranges[n-1][1]+1 == first:
		o.Ranges[n-1][1] = last
	case n < rangesMax:
		o.Ranges = append(o.Ranges, [2]batch.Offset{first, last})
	default:
		o.Omitted += int64(last-first) + 1
	}
}

// HasReport says that TakeReport has something.
func (l *Ledger) HasReport() bool { return l.report != nil }

// TakeReport returns the records since it was last called, or nil.
func (l *Ledger) TakeReport() (r *Report) {
	r, l.report = l.report, nil
	return r
}

func (l *Ledger) openReport() *Report {
	if l.report == nil {
		l.report = &Report{}
	}
	return l.report
}

func reasonOf(dead share.Phase) share.DropReason {
	if dead == share.Rejected {
		return share.DropRejected
	}
	return share.DropDeliveryLimit
}

// drop ends a record without an acceptance or a dead letter.
func (l *Ledger) drop(e *entry, why share.DropReason, at Moment) {
	l.move(e, share.Done, 0, 0)
	l.countDropped(e.offset, e.offset, why, at)
}

func (l *Ledger) countDropped(first, last batch.Offset, why share.DropReason, at Moment) {
	n := int64(last-first) + 1
	l.counts.Archived, l.counts.Dropped[why] = l.counts.Archived+n, l.counts.Dropped[why]+n
	l.totals.AddDropped(n, share.Drop{At: at.Now, Offset: last, Reason: why})
	l.openReport().Dropped[why].add(first, last)
}

// Trim drops the records below the start of the partition that were still to be delivered, and says
// whether there were any.
func (l *Ledger) Trim(start batch.Offset, at Moment) bool {
	before := l.totals.Dropped
	// A record that is parked below the start later is dropped when it is loaded.
	if start > l.trimmedTo {
		for span := range l.parked.All() {
			if span.First >= start {
				break
			}
			if span.Phase.ComesAgain() {
				l.countDropped(span.First, min(span.Last, start-1), share.DropRetention, at)
				l.isDirty, l.needsWhole = true, true
			}
		}
		l.setParked(l.parked.Since(start))
		l.trimmedTo = start
	}
	for i := 0; i < len(l.entries) && l.entries[i].offset < start; i++ {
		if e := &l.entries[i]; e.phase.ComesAgain() {
			l.drop(e, share.DropRetention, at)
		}
	}
	if start > l.next {
		if !mutant.On(mutant.ShareRetentionUncounted) {
			l.countDropped(l.next, start-1, share.DropRetention, at)
		}
		l.next, l.isDirty = start, true
	}
	return l.totals.Dropped != before
}

// Dead is a record that waits for its dead letter.
type Dead struct {
	Offset batch.Offset
	Count  int16
	Phase  share.Phase
}

// HasDead says that there are any.
func (l *Ledger) HasDead() bool { return l.dead > 0 || l.parkedDead > 0 }

// Dead returns so many of them at most, in the order of their offsets.
func (l *Ledger) Dead(most int) (first []Dead) {
	l.load(l.parked.Dead(int64(most - l.dead)))
	for i := range l.entries {
		if e := &l.entries[i]; e.phase.IsDead() {
			if e.isPosting = len(first) < most; e.isPosting {
				first = append(first, Dead{e.offset, e.count, e.phase})
			}
		}
	}
	return first
}

// Archive is the end of records that the last call of Dead has returned: they have their letters,
// or the group wants none any more.
func (l *Ledger) Archive(dead []Dead, haveLetters bool, at Moment) {
	for _, d := range dead {
		e := &l.from(d.Offset)[0]
		if !haveLetters {
			l.drop(e, reasonOf(d.Phase), at)
			continue
		}
		l.move(e, share.Done, 0, 0)
		l.counts.Archived++
		l.counts.Buried++
		l.totals.DeadLettered++
	}
}
