package ledger

import (
	"cmp"
	"iter"
	"slices"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file finds the duplicates in the backlog of a unique queue. A search of the log fills the
// index.

const (
	// nameBytes is the size of a name.
	nameBytes = 16
	// runNamesMax limits the merging of runs, which holds up the group's requests.
	runNamesMax = 128 << 10
)

type name struct {
	hash   uint64
	offset batch.Offset
}

// redriven returns the hash under which a unique queue indexes a redriven record, so that a search
// for duplicates does not find it.
func redriven(hash uint64) uint64 { return ^hash }

// revived returns the series of the records that Tag.Revive has marked, and so their hash in the
// index. It is never 0.
func revived(hash uint64) uint64 { return max(hash^(1<<63), 1) }

func (n name) compare(other name) int {
	return cmp.Or(cmp.Compare(n.hash, other.hash), cmp.Compare(n.offset, other.offset))
}

// nameIndex has the name of each unfinished or unread record below end. It includes finished
// records until it is pruned.
type nameIndex struct {
	runs  [][]name // each is sorted, and has lower offsets than the next
	count int
	end   batch.Offset
	// cancellations is in offset order. It has few of the records, so it is no part of name.
	cancellations []cancellation
}

// cancellation has the Tag.CancelledBelow of an unread record.
type cancellation struct{ offset, below batch.Offset }

// findCancellation returns the index of the first cancellation from an offset on.
func (x *nameIndex) findCancellation(offset batch.Offset) (i int, isExact bool) {
	return slices.BinarySearchFunc(x.cancellations, offset,
		func(c cancellation, offset batch.Offset) int { return cmp.Compare(c.offset, offset) })
}

// add appends a run. It merges runs of similar sizes, so that a lookup has few to search.
func (x *nameIndex) add(run []name) {
	slices.SortFunc(run, name.compare)
	x.count += len(run)
	for n := len(x.runs) - 1; n >= 0 && len(x.runs[n]) <= 2*len(run) &&
		len(x.runs[n])+len(run) <= runNamesMax; n-- {
		run, x.runs[n], x.runs = merged(x.runs[n], run), nil, x.runs[:n]
	}
	if len(run) > 0 {
		x.runs = append(x.runs, run)
	}
}

func merged(a, b []name) []name {
	all := make([]name, 0, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		if a[0].hash <= b[0].hash {
			all, a = append(all, a[0]), a[1:]
		} else {
			all, b = append(all, b[0]), b[1:]
		}
	}
	return append(append(all, a...), b...)
}

// find yields the records with a name from an offset on, in offset order.
func (x *nameIndex) find(hash uint64, from batch.Offset) iter.Seq[name] {
	return func(yield func(name) bool) {
		for _, run := range x.runs {
			i, _ := slices.BinarySearchFunc(run, name{hash: hash, offset: from}, name.compare)
			for ; i < len(run) && run[i].hash == hash; i++ {
				if !yield(run[i]) {
					return
				}
			}
		}
	}
}

// NamesBytes returns the part of Bytes that ForgetNames frees.
func (l *Ledger) NamesBytes() int64 {
	return int64(l.names.count+len(l.names.cancellations)) * nameBytes
}

// SearchEnd returns the offset from which the backlog is too long for a record to be dropped.
func (l *Ledger) SearchEnd() batch.Offset {
	return max(l.Horizon(), l.next+batch.Offset(l.rules.BacklogMax-l.Len()))
}

// NextSearch is NextJob for the records that can be dropped.
func (l *Ledger) NextSearch(first, end batch.Offset) (batch.Offset, bool) {
	return l.NextJob(first, min(end, l.SearchEnd()))
}

// NextJob returns the first unfinished or unread offset from first up to end, or false if there is
// none.
func (l *Ledger) NextJob(first, end batch.Offset) (batch.Offset, bool) {
	for span := range l.unfinished(first, end) {
		return span.First, true
	}
	for span := range l.unreadIn(first, end) {
		return span.First, true
	}
	return 0, false
}

// NameInspection returns the tags that AddNames needs.
func (l *Ledger) NameInspection() Inspection {
	return Inspection{Names: true, Unique: l.rules.IsUnique}
}

// AddNames adds the schedule IDs of an offer to the index. It ignores an outdated offer.
func (l *Ledger) AddNames(o Offer, at Moment) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	x, end := &l.names, min(o.End, l.SearchEnd())
	if _, hasGap := l.NextSearch(x.end, o.From); hasGap || o.Inspection != l.NameInspection() {
		return
	}
	run := make([]name, 0, len(o.Tags))
	for i := range o.Tags {
		t := &o.Tags[i]
		if t.Name == 0 || t.Offset < x.end || t.Offset >= end {
			continue
		}
		hash := t.Name
		if l.rules.IsUnique {
			hash = cmp.Or(t.Series, redriven(hash))
		}
		run = append(run, name{hash, t.Offset})
		if t.CancelledBelow > 0 && t.Offset >= l.next {
			x.cancellations = append(x.cancellations, cancellation{t.Offset, t.CancelledBelow})
		}
		if l.rules.IsUnique && t.Offset >= l.next && l.overlaps(t, at) {
			l.duplicates = append(l.duplicates, t.Offset)
		}
	}
	x.end = max(x.end, end)
	if len(run) < cap(run)/2 {
		run = slices.Clone(run)
	}
	x.add(run)
}

// ForgetNames frees the memory of the index, and reports whether it had any.
func (l *Ledger) ForgetNames() bool {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	hadSome := l.names.count > 0
	l.names = nameIndex{}
	return hadSome
}

// pruneNames removes the finished records from the index once they are the majority.
func (l *Ledger) pruneNames() {
	x := &l.names
	read, _ := x.findCancellation(l.next)
	x.cancellations = x.cancellations[read:]
	if x.count <= 2*(l.Len()+int(max(x.end-l.next, 0)))+readyMax {
		return
	}
	tracked := make([]share.Span, 0, readyMax)
	for span := range l.unfinished(0, x.end) {
		tracked = append(tracked, span)
	}
	old := x.runs
	x.runs, x.count = nil, 0
	for _, run := range old {
		x.add(slices.Clone(slices.DeleteFunc(run, func(n name) bool {
			i, _ := slices.BinarySearchFunc(tracked, n.offset,
				func(s share.Span, offset batch.Offset) int { return cmp.Compare(s.Last, offset) })
			return n.offset < l.next && (i == len(tracked) || n.offset < tracked[i].First)
		})))
	}
}
