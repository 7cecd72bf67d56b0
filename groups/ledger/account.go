package ledger

import (
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
)

// Counts holds the record counters for metrics. Unlike share.Totals, they are not stored.
type Counts struct {
	Delivered, Redelivered int64 // Delivered includes Redelivered
	Accepted, Released     int64
	Rejected, Expired      int64 // Expired counts lock expiries
	// Archived counts each record of DeadLettered and Dropped once. An expired dead job is in both.
	Archived, DeadLettered int64
	Dropped                [share.DropReasons]int64
	// Late counts the records that a member accepted after losing their locks.
	Late int64
}

// TakeCounts returns the counters and resets them.
func (l *Ledger) TakeCounts() (c Counts) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	c, l.counts = l.counts, Counts{}
	return c
}

// Totals returns the totals that belong to the current state.
func (l *Ledger) Totals() share.Totals { return l.totals }

// Report lists the dropped and late-accepted records, for log warnings.
type Report struct {
	Dropped [share.DropReasons]Offsets
	Late    Offsets
	// Interrupted has the records that sessions without a lease held at the previous leader.
	Interrupted Offsets
}

// rangesMax bounds Offsets.Ranges.
const rangesMax = 200

// Offsets summarizes a set of offsets in bounded memory.
type Offsets struct {
	Records int64
	// Ranges holds up to rangesMax inclusive offset ranges. Omitted counts the records that did not
	// fit.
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

// HasReport reports whether TakeReport would return a report.
func (l *Ledger) HasReport() bool { return l.report != nil }

// TakeReport returns the report collected since the last call, or nil.
func (l *Ledger) TakeReport() (r *Report) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	r, l.report = l.report, nil
	return r
}

func (l *Ledger) openReport() *Report {
	if l.report == nil {
		l.report = &Report{}
	}
	return l.report
}

// ReasonOf returns why a record is in a dead phase.
func ReasonOf(dead share.Phase) share.DropReason {
	if dead == share.Rejected {
		return share.DropRejected
	}
	return share.DropDeliveryLimit
}

// drop finishes a record that was neither accepted nor dead-lettered.
func (l *Ledger) drop(e *entry, why share.DropReason, at Moment) {
	l.dropFrom(JobAcquired, e, why, at)
}

// dropFrom is drop for a record in a given state, which only the event of a cancellation keeps.
func (l *Ledger) dropFrom(state JobState, e *entry, why share.DropReason, at Moment) {
	if e.phase != share.Acquired {
		l.freeDropped(e.offset, why, at)
	}
	l.move(e, share.Done, 0)
	l.countDroppedFrom(state, e.offset, e.offset, why, at)
}

// cancelledStates has the Event.Text of a cancellation. The texts are stored.
var cancelledStates = map[JobState]string{
	JobReady: "ready", JobWaiting: "retrying", JobBlocked: "blocked", JobAcquired: "running",
}

func (l *Ledger) countDropped(first, last batch.Offset, why share.DropReason, at Moment) {
	l.countDroppedFrom(JobReady, first, last, why, at)
}

func (l *Ledger) countDroppedFrom(
	state JobState, first, last batch.Offset, why share.DropReason, at Moment,
) {
	text := ""
	if why == share.DropCancelled {
		text = cancelledStates[state]
	}
	n := int64(last-first) + 1
	l.counts.Archived, l.counts.Dropped[why] = l.counts.Archived+n, l.counts.Dropped[why]+n
	l.totals.AddDropped(n, share.Drop{At: at.Now, Offset: last, Reason: why})
	l.openReport().Dropped[why].add(first, last)
	l.events.add(Event{First: first, Last: last, At: at.Now, Kind: EventDropped, Why: why, Text: text})
}

// Trim drops the records below the log start offset that were waiting for a delivery or a retry. It
// reports whether there were any.
func (l *Ledger) Trim(start batch.Offset, at Moment) bool {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	before := l.totals.Dropped
	// The parked records are scanned only when the log start advances. A record that is parked below
	// it afterwards is dropped once it has been loaded again.
	if start > l.trimmedTo {
		for span := range l.parked.All() {
			if span.First >= start {
				break
			}
			if span.Phase.AwaitsDelivery() {
				l.countDropped(span.First, min(span.Last, start-1), share.DropRetention, at)
				l.isDirty, l.needsSnapshot = true, true
			}
		}
		l.setParked(l.parked.Since(start))
		l.trimmedTo = start
		l.trimIndex(start)
		if l.lanes != nil {
			l.lanes.dropped += int(l.totals.Dropped - before)
		}
	}
	for i := 0; i < len(l.entries) && l.entries[i].offset < start; i++ {
		if e := &l.entries[i]; e.phase.AwaitsDelivery() {
			l.drop(e, share.DropRetention, at)
		}
	}
	if start > l.next {
		for span := range l.unreadIn(l.next, start) {
			l.countDropped(span.First, span.Last, share.DropRetention, at)
		}
		l.advance(start)
	}
	if l.totals.Dropped == before {
		return false
	}
	l.unblock()
	return true
}

// Dead is a rejected or exhausted record whose dead letter has not been written yet.
type Dead struct {
	Offset      batch.Offset
	Count       int16
	Phase       share.Phase
	SparedBelow batch.Offset // see share.Span
}

// HasDead reports whether any record is waiting for its dead letter.
func (l *Ledger) HasDead() bool { return l.dead > 0 || l.parkedDead > 0 }

// Dead returns up to limit dead records in offset order, and keeps them loaded for Archive.
func (l *Ledger) Dead(limit int) (first []Dead) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	l.load(l.parked.Dead(int64(limit - l.dead)))
	for i := range l.entries {
		if e := &l.entries[i]; e.phase.IsDead() {
			e.isDeadLettering = len(first) < limit
			if e.isDeadLettering {
				first = append(first, Dead{e.offset, e.count, e.phase, e.sparedBelow})
			}
		}
	}
	return first
}

// Retire finishes records returned by the last call of Dead, whose failure is stored elsewhere.
// They count as skipped.
func (l *Ledger) Retire(dead []Dead) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	for _, d := range dead {
		l.move(&l.from(d.Offset)[0], share.Done, 0)
		l.counts.Archived++
		l.totals.Skipped++
	}
}

// Archive finishes records returned by the last call of Dead. haveLetters means that their dead
// letters are durable in topic. Otherwise the group no longer writes dead letters, and the records
// count as dropped.
func (l *Ledger) Archive(dead []Dead, haveLetters bool, topic string, at Moment) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	for _, d := range dead {
		e := &l.from(d.Offset)[0]
		if !haveLetters {
			l.drop(e, ReasonOf(d.Phase), at)
			continue
		}
		l.move(e, share.Done, 0)
		l.counts.Archived++
		l.counts.DeadLettered++
		l.totals.DeadLettered++
		l.events.add(Event{
			First: d.Offset, Last: d.Offset, At: at.Now, Text: topic, Attempt: d.Count,
			Kind: EventDeadLettered, Why: ReasonOf(d.Phase),
		})
	}
}

// CountDeadAsDropped counts dead jobs that can no longer be redriven as dropped.
func (l *Ledger) CountDeadAsDropped(offsets []batch.Offset, why share.DropReason, at Moment) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	// A dead letter may be forged, or older than the group.
	for _, offset := range offsets[:min(int64(len(offsets)), l.totals.DeadLettered)] {
		l.totals.DeadLettered--
		l.totals.AddDropped(1, share.Drop{At: at.Now, Offset: offset, Reason: why})
		l.counts.Dropped[why]++
		l.openReport().Dropped[why].add(offset, offset)
		l.isDirty = true
	}
}
