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
// matters, such a record is *restless*, and the preview notes it by itself.

const (
	// restlessRangesMax bounds the ranges of restless records in a Reach. Beyond it, the smallest
	// gaps are closed, and only a second count tells whether more records match.
	restlessRangesMax = 2000
	// runSlots is the number of consecutive runs of a record that a Reach tells apart.
	runSlots = 16
)

// errUnbound means that a leader has ignored Filter.Reach.
var errUnbound = fmt.Errorf("%w: a broker of version 0.6.0 leads a part of the topic; upgrade it, "+
	"or make the change without a preview (--yes)", ErrNoPreview)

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
	Restless offsetset.Set  `json:"Restless,omitzero"` // see Filter.slots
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
		if page.Topic.IsZero() {
			return p, errUnbound
		}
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
		all[p.Partition] = Counted{p.End, offsetset.Union(all[p.Partition].Restless, p.Restless)}
	}
	for _, c := range all {
		ranges += c.Restless.Len()
	}
	for index, c := range all {
		all[index] = Counted{
			c.End, c.Restless.Coarsen(c.Restless.Len() * restlessRangesMax / max(ranges, 1)),
		}
	}
	r.Partitions = all
}

// HasDueRange reports whether the filter selects by due time, so that old records can come to
// match it.
func (f *Filter) HasDueRange() bool { return f.DueFrom != 0 || f.DueTo != 0 }

// slots returns the place of a restless record in Counted.Restless, or an empty range for another
// record. A move notes only the current run, so that its repetition does not use up the next.
func (f *Filter) slots(e entry.Entry) (first, end timer.Offset) {
	first = e.Offset * runSlots
	switch {
	case f.Reach.Due != 0 && e.Flags.Has(entry.Recurs):
		first += timer.Offset(e.Occurrence % runSlots)
		return first, first + 1
	case f.HasDueRange() && e.Flags.Has(entry.Recurs|entry.Moved):
		return first, first + runSlots
	default:
		return 0, 0
	}
}

// binding is the state of a lister whose filter has a Reach.
type binding struct {
	topic metadata.TopicID
	now   timer.UnixMs
	// These fields are for the current partition.
	counted  Counted
	restless []offsetset.Set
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
	b.counted, b.restless = counted, b.restless[:0]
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
	if err == nil && last.Matched > 0 {
		err = checkDue(part, f.Reach.Due, b.now)
	}
	return full, err
}

// isInReach reports whether the filter's Reach, if there is one, lets the page have an entry.
func (l *lister) isInReach(e entry.Entry) bool {
	if l.f.Reach == nil {
		return true
	}
	c := &l.binding.counted
	first, end := l.f.slots(e)
	return e.Offset < c.End.Offset && (l.isCounting || first == end || c.Restless.Has(first))
}

// foresee adds a match to the preview of its partition. r is empty unless needsRecord is true.
func (l *lister) foresee(e entry.Entry, r *Record) {
	b, due := &l.binding, l.f.Reach.Due
	o := &l.counts[len(l.counts)-1].Outlook
	if reason := r.WhyNotDue(due, b.now); due != 0 && reason != "" {
		o.Add(Outlook{Refused: 1, Reason: reason})
	} else {
		o.MovesRuns = o.MovesRuns || due != 0 && r.Recurs()
	}
	if first, end := l.f.slots(e); first < end {
		b.restless = append(b.restless, offsetset.Range(first, end))
	}
}
