package ledger

import (
	"slices"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// With unique jobs, each schedule ID is a series (index.go), and admit drops a duplicate as it
// drops an overlapping run. That alone would rely on memory until the group reads the duplicate,
// which can take hours. The ledger therefore also drops a duplicate in the backlog, as soon as it
// tracks the first job and has the duplicate's name.

// Revive marks a job of a unique queue that was cancelled, and runs only because its group replays
// it. Such jobs form a series of their own. They can be duplicates of each other, as they were
// before their cancellation, but their successors only wait for them.
func (t *Tag) Revive() { t.Series, t.WaitsForSeries = revived(t.Name), true }

// canStart reports whether a worker may still get a job.
func canStart(isVoid bool, deadline batch.UnixMs, at Moment) bool {
	return !isVoid && (deadline == 0 || at.Now <= deadline)
}

// keepsID decides whether an unfinished job of a series still makes later ones duplicates or
// overlapping runs, and frees its ID if not. A job does so while it can start, in whichever state
// it waits. Otherwise neither it nor the later one might run.
func (l *Ledger) keepsID(t *Tag, at Moment) bool {
	if canStart(t.IsVoid, t.Deadline, at) {
		return true
	}
	e := l.entryAt(t.Offset)
	switch isRunning := e != nil && e.phase == share.Acquired; {
	case isRunning && !l.rules.IsUnique:
		return true // The runs of a recurring record must not overlap in any case.
	case isRunning && !t.IsVoid: // Nothing aborts this attempt, so the next job waits for its end.
		l.index.lines.join(t.Series, t.Offset)
		l.deadlines[t.Offset] = t.Deadline
	}
	l.freeID(t.Offset)
	return false
}

// overlaps reports whether a new record has to be dropped because of an earlier one. A job is no
// duplicate of one that is about to be cancelled, or neither would run.
func (l *Ledger) overlaps(t *Tag, at Moment) bool {
	if t.Series == 0 {
		return false
	}
	l.reviewSeries(t, at)
	return l.index.overlaps(t)
}

// reviewSeries applies keepsID to the jobs before a new record. A job that was cancelled or expired
// when the record arrived does not make it a duplicate even if it has finished.
func (l *Ledger) reviewSeries(t *Tag, at Moment) {
	x := &l.index
	s, ok := x.series[t.Series]
	earlier := Tag{Series: t.Series, Deadline: s.deadline, IsVoid: s.staged < t.CancelledBelow}
	if !ok || canStart(earlier.IsVoid, earlier.Deadline, at) {
		return
	}
	for _, earlier.Offset = range x.runsOf(t.Series) {
		l.keepsID(&earlier, at)
	}
	s = x.series[t.Series]
	if s.unfinished == 0 && !canStart(earlier.IsVoid, earlier.Deadline, Moment{Now: t.At}) {
		s.skipBelow = 0
		x.series[t.Series] = s
	}
}

// freeDropped is called for a record that is dropped while it waits. Unless an operator gives up a
// job that could have started, the jobs that have arrived meanwhile take its place.
func (l *Ledger) freeDropped(offset batch.Offset, why share.DropReason, at Moment) {
	if series := l.index.holdings[offset].series; series != 0 {
		l.keepsID(&Tag{
			Offset: offset, Series: series, Deadline: l.index.series[series].deadline,
			IsVoid: why != share.DropOperator,
		}, at)
	}
}

func (l *Ledger) overlapReason() share.DropReason {
	if l.rules.IsUnique {
		return share.DropDuplicate
	}
	return share.DropOverlap
}

// findDuplicates notes the unread records with the schedule ID of an unfinished one. t may be nil.
func (l *Ledger) findDuplicates(t *Tag) {
	if !l.rules.IsUnique || t == nil || t.Series == 0 {
		return
	}
	for n := range l.names.find(t.Series, l.next) {
		if i, ok := l.names.findCancellation(n.offset); ok && t.Staged < l.names.cancellations[i].below {
			l.freeID(t.Offset) // The cancellation has arrived since t was read.
		} else {
			l.duplicates = append(l.duplicates, n.offset)
		}
	}
}

// dropDuplicates drops the noted records, and reports whether there were any.
func (l *Ledger) dropDuplicates(at Moment) bool {
	if len(l.duplicates) == 0 {
		return false
	}
	slices.Sort(l.duplicates)
	dropped, rest := l.dropUnread(slices.Compact(l.duplicates), share.DropDuplicate, at)
	l.duplicates = append([]batch.Offset(nil), rest...)
	return dropped > 0
}

// NextDuplicateSearch is NextSearch for a log that ends at end, if an unread record could be a
// duplicate that the ledger has not found yet.
func (l *Ledger) NextDuplicateSearch(end batch.Offset) (batch.Offset, bool) {
	if !l.rules.IsUnique || len(l.index.series) == 0 ||
		max(l.next, l.names.end) >= min(end, l.SearchEnd()) {
		return 0, false
	}
	return l.NextSearch(l.names.end, end)
}

// decidedTo returns the offset below which no finished record can make another one a duplicate or
// an overlapping run any more.
func (l *Ledger) decidedTo() batch.Offset {
	if l.rules.IsUnique && len(l.duplicates) == 0 {
		return max(l.next, l.names.end)
	}
	return l.next
}

// freeID takes an unfinished record out of its series. Unlike index.finish, it makes no duplicates
// of the records that are in the log already.
func (l *Ledger) freeID(offset batch.Offset) {
	x := &l.index
	h := x.holdings[offset]
	if h.series == 0 {
		return
	}
	x.holdings[offset] = (holding{key: h.key})
	if h.key == 0 {
		delete(x.holdings, offset)
	}
	s := x.series[h.series]
	s.unfinished--
	x.series[h.series] = s
	x.finishedSeries = append(x.finishedSeries, seriesEnd{h.series, x.logEnd})
}
