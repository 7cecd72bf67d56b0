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
		l.duplicates = append(l.duplicates, n.offset)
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
	if !l.rules.IsUnique || h.series == 0 {
		return
	}
	if x.holdings[offset] = (holding{key: h.key}); h.key == 0 {
		delete(x.holdings, offset)
	}
	s := x.series[h.series]
	x.series[h.series] = series{s.unfinished - 1, s.skipBelow}
	x.finishedSeries = append(x.finishedSeries, seriesEnd{h.series, x.logEnd})
}
