package pending

import (
	"cmp"
	"context"
	"fmt"
	"maps"

	"github.com/chronosdb/chronosdb/log/batch/offsetset"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// This file counts the records of a bulk command, and later keeps the command to those records.
//
// A record's key, ID and staging offset never change, so one end for each partition excludes all
// later records. Only a due time changes, and only that of a moved or recurring record. Where that
// matters, such a record is *restless*, and the preview notes it by itself. A move instead notes
// the current run of each series, so that neither it nor its repetition uses up another.

const (
	// restlessRangesMax bounds the ranges of restless records in a Reach. Beyond it, the smallest
	// gaps are closed, and only a second count tells whether more records match.
	restlessRangesMax = 2000
	// runSlots is the number of consecutive runs of a record that a Reach tells apart.
	runSlots = 16
	// slotBits is the width of a staging offset in Counted.Runs.
	slotBits = 56
)

// Reach describes the records of one topic that a preview has counted.
type Reach struct {
	Topic metadata.TopicID `json:"Topic"` // zero before the first page
	// Due is the target of a move, or 0 for a cancellation.
	Due        timer.UnixMs      `json:"Due,omitempty"`
	Partitions map[int32]Counted `json:"Partitions,omitempty"`
	// IsComplete is set after the last page. A partition without an entry then had no record.
	IsComplete bool `json:"IsComplete,omitempty"`
}

// Counted is the part of a Reach for one partition.
type Counted struct {
	End      entry.Position `json:"End"`               // follows all counted records
	Restless offsetset.Set  `json:"Restless,omitzero"` // staging offsets
	// Runs has the runPlace of each series that a move has counted. It is never coarsened, because
	// a gap may hold the next run of another series.
	Runs offsetset.Set `json:"Runs,omitzero"`
}

// runPlace numbers the runs so that neighboring series of the same age form one range.
func runPlace(offset timer.Offset, run entry.Occurrence) timer.Offset {
	return timer.Offset(run%runSlots)<<slotBits + offset
}

// hasSeries reports whether Runs has any run of the series at an offset.
func (c *Counted) hasSeries(offset timer.Offset) bool {
	for run := range entry.Occurrence(runSlots) {
		if c.Runs.Has(runPlace(offset, run)) {
			return true
		}
	}
	return false
}

// ReasonHasRun is why a move leaves out a record for which HasRun is true.
const ReasonHasRun = "it has had the run that the preview showed; to change its next run too, " +
	"preview the change again"

// HasRun reports whether a listed record is a series whose counted run is over, so that the move
// must leave it alone. r may be nil.
func (r *Reach) HasRun(record *Record) bool {
	at := record.Position
	return r != nil && r.Due != 0 && record.Recurs() &&
		!r.Partitions[record.Partition].Runs.Has(runPlace(at.Offset, at.Occurrence))
}

// Preview is one page of the count of a bulk command.
type Preview struct {
	Outlook
	Reach *Reach // includes the earlier pages
	Next  string // the cursor of the following page, or empty at the end
	Gaps
}

// Outlook says what a command would do to some records.
type Outlook struct {
	Matched int64 `json:"Matched"`
	// Refused counts the matches that would keep their time, and Reason says why for one of them.
	Refused int64  `json:"Refused,omitempty"`
	Reason  string `json:"Reason,omitempty"`
	// MovesRuns is set if a recurring record would be moved.
	MovesRuns bool `json:"MovesRuns,omitempty"`
}

// Add adds the outlook of other records.
func (o *Outlook) Add(other Outlook) {
	o.Matched, o.Refused = o.Matched+other.Matched, o.Refused+other.Refused
	o.Reason, o.MovesRuns = cmp.Or(o.Reason, other.Reason), o.MovesRuns || other.MovesRuns
}

// PreviewPending is like MatchPending for the filter of a command, which has a topic and a Reach.
// It fails rather than miss a record. With a complete Reach, it counts the records that are as old
// as those of the preview and match now.
func (c *Operations) PreviewPending(ctx context.Context, f Filter) (p Preview, _ error) {
	f.ByDue, f.Limit, f.ForCommand = false, LimitMax, true
	if _, err := f.check(); err != nil {
		return p, err
	}
	s := scope{Topic: f.Topic, Partition: f.Partition}
	pages, gaps, err := matchOp.gather(ctx, c, s, filterToWire(f))
	if err != nil {
		return p, err
	}
	reach := *f.Reach
	for _, page := range pages {
		reach.Topic = page.Topic
	}
	parts, next, err := mergeMatches(pages)
	for i := range parts {
		p.Add(parts[i].Outlook)
	}
	reach.add(parts)
	reach.IsComplete = reach.IsComplete || next == ""
	p.Reach, p.Next, p.Gaps = &reach, next, gaps
	return p, err
}

// add notes a page's partitions in a new map.
func (r *Reach) add(parts []partitionMatches) {
	all, ranges := map[int32]Counted{}, 0
	maps.Copy(all, r.Partitions)
	for i := range parts {
		p := &parts[i]
		old := all[p.Partition]
		all[p.Partition] = Counted{
			p.End, offsetset.Union(old.Restless, p.Restless), offsetset.Union(old.Runs, p.Runs),
		}
	}
	for _, c := range all {
		ranges += c.Restless.Len()
	}
	for index, c := range all {
		c.Restless = c.Restless.Coarsen(c.Restless.Len() * restlessRangesMax / max(ranges, 1))
		all[index] = c
	}
	r.Partitions = all
}

// HasDueRange reports whether the filter selects by due time, so that old records can come to
// match it.
func (f *Filter) HasDueRange() bool { return f.DueFrom != 0 || f.DueTo != 0 }

// movesRun reports whether an entry is a series that a Reach notes in Counted.Runs.
func (f *Filter) movesRun(e entry.Entry) bool {
	return f.Reach.Due != 0 && e.Flags.Has(entry.Recurs)
}

// isRestless reports whether a Reach notes any other entry in Counted.Restless.
func (f *Filter) isRestless(e entry.Entry) bool {
	return f.HasDueRange() && e.Flags.Has(entry.Recurs|entry.Moved)
}

// binding is the state of a lister whose filter has a Reach.
type binding struct {
	topic metadata.TopicID
	now   timer.UnixMs
	// These fields are for the current partition.
	counted        Counted
	restless, runs []offsetset.Set
}

// bindTopic refuses a Reach whose offsets are those of another topic.
func (l *lister) bindTopic(n Node) error {
	t, shown := n.Image().Topic(l.f.Topic), l.f.Reach.Topic
	if t == nil || !shown.IsZero() && t.ID != shown {
		return fmt.Errorf("%w: topic %.249q was deleted after the preview", ErrStale, l.f.Topic)
	}
	l.binding = binding{topic: t.ID, now: clock.ToMs(n.Clock().Now())}
	return nil
}

// listBound is list for a filter with a Reach.
func (l *lister) listBound(part *partition.Partition, from cursor) (full bool, err error) {
	f, b := l.f, &l.binding
	counted, isKnown := f.Reach.Partitions[part.Index()]
	b.counted, b.restless, b.runs = counted, b.restless[:0], b.runs[:0]
	switch {
	case !isKnown && (f.Reach.IsComplete || !l.isCounting):
		return false, nil
	case !l.isCounting:
		return l.list(part, from)
	}
	pending, applied := part.Schedule().Progress()
	if !isKnown {
		b.counted.End = entry.Position{Epoch: part.LeaderEpoch(), Offset: applied}
	}
	l.counts = append(l.counts,
		partitionMatches{Topic: part.Topic(), Partition: part.Index(), End: b.counted.End})
	last := &l.counts[len(l.counts)-1]
	isWhole := f.Key == nil && f.ID+f.IDPrefix == "" && !f.Recurring && !f.HasDueRange()
	if isWhole && !isKnown && f.Reach.Due == 0 {
		last.Matched = pending
		return false, nil
	}
	full, err = l.list(part, from)
	last.Restless = offsetset.Union(b.restless...).Coarsen(restlessRangesMax)
	last.Runs = offsetset.Union(b.runs...)
	if err == nil && last.Matched > 0 {
		err = checkDue(part, f.Reach.Due, b.now)
	}
	return full, err
}

// isInReach reports whether the filter's Reach, if there is one, lets the page have an entry. A
// series stays in the list after its counted run, so that the move can say why it leaves it out.
func (l *lister) isInReach(e entry.Entry) bool {
	c := &l.binding.counted
	switch {
	case l.f.Reach == nil:
		return true
	case e.Offset >= c.End.Offset:
		return false
	case l.isCounting:
		return true
	case l.f.movesRun(e):
		return c.hasSeries(e.Offset)
	}
	return !l.f.isRestless(e) || c.Restless.Has(e.Offset)
}

// outlook returns that of the current partition of a preview.
func (l *lister) outlook() *Outlook { return &l.counts[len(l.counts)-1].Outlook }

// foresee adds a match to the preview of its partition. expire is 0 unless the record was read.
func (l *lister) foresee(e entry.Entry, expire timer.UnixMs, v *sieve) {
	b, due := &l.binding, l.f.Reach.Due
	if due != 0 {
		reason := whyNotDue(e.Flags.Has(entry.Paused), expire, due, b.now)
		if reason != "" || v.expires(e) {
			l.outlook().Add(Outlook{Refused: 1, Reason: reason})
		} else if e.Flags.Has(entry.Recurs) {
			l.outlook().MovesRuns = true
		}
	}
	switch {
	case l.f.movesRun(e):
		place := runPlace(e.Offset, e.Occurrence)
		b.runs = append(b.runs, offsetset.Range(place, place+1))
	case l.f.isRestless(e):
		b.restless = append(b.restless, offsetset.Range(e.Offset, e.Offset+1))
	}
}
