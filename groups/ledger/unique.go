package ledger

import (
	"slices"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
)

// With unique jobs, each schedule ID is a series (index.go), and admit drops a duplicate as it
// drops an overlapping run. That alone would rely on memory until the group reads the duplicate,
// which can take hours. The ledger therefore also drops a duplicate in the backlog, as soon as it
// tracks the first job and has the duplicate's name.

// Expectation reports whether a cancellation of a name is in progress that selects a record with
// the timestamp earlier, and spares one with the timestamp later.
type Expectation func(name uint64, earlier, later batch.UnixMs) bool

// Expect tells the ledger how to learn of the cancellations that have not reached Cancel yet.
func (l *Ledger) Expect(e Expectation) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	l.expects = e
}

func (l *Ledger) isCancelledBetween(name uint64, earlier, later batch.UnixMs) bool {
	return l.rules.IsUnique && l.expects != nil && l.expects(name, earlier, later)
}

// overlaps reports whether a new record has to be dropped because of an earlier one. A job is no
// duplicate of one that is about to be cancelled, or neither would run.
func (l *Ledger) overlaps(t *Tag) bool {
	l.freeCancelled(t)
	return l.index.overlaps(t) && !l.isCancelledBetween(t.Series, l.index.series[t.Series].at, t.At)
}

// freeCancelled keeps the jobs that were cancelled before a new record from making it a duplicate,
// even if they are still running or have finished.
func (l *Ledger) freeCancelled(t *Tag) {
	x := &l.index
	s, ok := x.series[t.Series]
	if !ok || s.staged >= t.CancelledBelow {
		return
	}
	if e := l.entryAt(s.last); !l.rules.IsUnique && e != nil && e.phase == share.Acquired {
		return // The runs of a recurring record must not overlap in any case.
	}
	l.freeID(s.last)
	if x.series[t.Series].unfinished > 0 { // They are older than the setting.
		for offset, h := range x.holdings {
			if h.series == t.Series {
				l.freeID(offset)
			}
		}
	}
	s.unfinished, s.skipBelow = 0, 0
	x.series[t.Series] = s
}

// spareLater keeps a job that has finished just ahead of its cancellation from making duplicates of
// the records that the cancellation spares.
func (l *Ledger) spareLater(byName map[uint64]Cancellation) {
	for hash, c := range byName {
		if s, ok := l.index.series[hash]; ok && l.rules.IsUnique && s.at < c.Before {
			s.skipBelow = 0
			l.index.series[hash] = s
		}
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
		} else if !l.isCancelledBetween(t.Series, t.At, n.at) {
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

// freeID lets later records have the schedule ID of a cancelled record. A job that is sent after a
// cancellation would otherwise be lost while the cancelled one is still running.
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
