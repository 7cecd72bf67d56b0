package ledger

import (
	"maps"
	"slices"
	"sort"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file applies the tags of records: it blocks a record behind an earlier one with the same
// key, and drops expired and overlapping records. It also keeps the index in step with the ledger.

// blockedEntriesMax limits the blocked records that wait for the next Change to park them.
const blockedEntriesMax = 32 << 10

// Inspection says which tags an Offer needs besides those of job options, which it always has.
type Inspection struct {
	Keys  bool // Tag.Key of every record with a key
	Names bool // Tag.Name of every record with a schedule ID
	Lanes bool // Tag.Lane of every record with a key
	// Unique sets Tag.Series and Tag.Name to the same value in every delivery that has either. A
	// redriven record has Tag.WaitsForSeries in place of the Series. See also Tag.Revive.
	Unique bool
}

// Inspection returns the tags that the ledger currently needs.
func (l *Ledger) Inspection() Inspection {
	return Inspection{
		Keys: l.rules.OrdersByKey, Names: l.rules.IsUnique, Lanes: l.lanes != nil,
		Unique: l.rules.IsUnique,
	}
}

// IsBackedUp reports whether new records have to wait for the next Change.
func (l *Ledger) IsBackedUp() bool { return l.blocked >= blockedEntriesMax }

// ObserveEnd tells the ledger where the log ends, which decides what overlaps a run that finishes.
func (l *Ledger) ObserveEnd(end func() batch.Offset) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	if x := &l.index; len(x.series) > 0 {
		x.logEnd = end()
		x.forgetSeries(l.decidedTo())
	}
}

// HoldsKeys reports whether any unfinished record holds a key or a unique ID, or waits in a lane.
func (l *Ledger) HoldsKeys() bool {
	return len(l.index.chains)+len(l.index.lines.places) > 0 ||
		l.lanes != nil && len(l.lanes.byKey) > 0 || l.rules.IsUnique && len(l.index.series) > 0
}

// ForgetFinishedRuns frees the memory of finished runs, and reports whether there were any. Only
// delivering new records would free it otherwise. A run that overlapped one of them is then
// delivered. It also forgets the starts of keys, each of which may then start one job early.
func (l *Ledger) ForgetFinishedRuns() bool {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	hadSome := len(l.index.finishedSeries) > 0 || l.HasRecentStarts()
	if l.lanes != nil {
		l.lanes.recent, l.lanes.older = nil, nil
	}
	l.index.forgetSeries(never)
	return hadSome
}

func (t *Tag) isExpired(at Moment) bool {
	return t != nil && !canStart(false, t.Deadline, at)
}

// admit passes the record at l.next, and returns its phase: Released, Blocked, or Done if it was
// dropped. The caller adds an unfinished record to the ledger. admit does nothing and returns false
// if the index has to be completed first.
func (l *Ledger) admit(t *Tag, at Moment) (_ share.Phase, ok bool) {
	if t != nil && (t.Key != 0 || t.isInSeries()) && !l.index.isComplete() {
		l.index.needsKeys = true
		return 0, false
	}
	l.advance(l.next + 1)
	phase := share.Released
	switch {
	case t == nil:
	case t.IsVoid:
		l.countDropped(t.Offset, t.Offset, share.DropCancelled, at)
		return share.Done, true
	case t.isExpired(at):
		l.countDropped(t.Offset, t.Offset, share.DropExpired, at)
		return share.Done, true
	case l.overlaps(t, at):
		l.countDropped(t.Offset, t.Offset, l.overlapReason(), at)
		return share.Done, true
	case l.index.add(t, true):
		phase = share.Blocked
	}
	l.findDuplicates(t)
	return phase, true
}

// dropExpired drops the expired blocked records among tags. Each would otherwise need a read of its
// own when it gets its key, and the other keys would wait for all those reads.
func (l *Ledger) dropExpired(tags []Tag, at Moment) {
	var offsets []batch.Offset
	mayHaveBlocked := l.index.chained+len(l.index.lines.places) > 0
	for i := 0; i < len(tags) && tags[i].Offset < l.next && mayHaveBlocked; i++ {
		if tags[i].isExpired(at) {
			offsets = append(offsets, tags[i].Offset)
		}
	}
	l.load(slices.DeleteFunc(l.parked.Select(offsets),
		func(s share.Span) bool { return s.Phase != share.Blocked }))
	for _, offset := range offsets {
		if e := l.entryAt(offset); e != nil && e.phase == share.Blocked {
			l.drop(e, share.DropExpired, at)
		}
	}
}

// unblock makes records ready that have got their keys, and reports whether there were any. It
// leaves the others for later if many records are ready already.
func (l *Ledger) unblock() (hasFreed bool) {
	x := &l.index
	for len(x.unblocked) > 0 && l.ready < 2*readyMax {
		offsets := x.unblocked[:min(len(x.unblocked), readyMax)]
		x.unblocked = x.unblocked[len(offsets):]
		if len(x.lines.places) > 0 {
			offsets = slices.DeleteFunc(offsets, x.lines.holdBack)
		}
		slices.Sort(offsets)
		l.load(l.parked.Select(offsets))
		for _, offset := range offsets {
			if e := l.entryAt(offset); e != nil {
				l.move(e, share.Released, 0)
				hasFreed = true
			} else {
				x.finish(offset, l.next) // The record was dropped while it was blocked.
			}
		}
	}
	return hasFreed
}

// trimIndex removes the parked records below start, which retention has deleted, from the index.
func (l *Ledger) trimIndex(start batch.Offset) {
	x := &l.index
	for key, c := range x.chains {
		if n, _ := slices.BinarySearch(c.blocked, start); n > 0 {
			c.blocked, x.chained = c.blocked[n:], x.chained-n
			x.chains[key] = c
		}
	}
	trim := func(offset batch.Offset) {
		if offset < start && l.entryAt(offset) == nil {
			l.freeID(offset)
			x.finish(offset, l.next)
		}
	}
	for offset := range x.holdings {
		trim(offset)
	}
	for offset := range x.lines.places {
		trim(offset)
	}
}

// resetIndex removes the keys and lines from the index, which then needs a scan. It keeps the runs,
// because the scan cannot restore one that finishes before the scan reaches it.
func (l *Ledger) resetIndex() {
	old := l.index
	l.index = index{
		holdings: map[batch.Offset]holding{}, chains: map[uint64]chain{}, series: map[uint64]series{},
		finishedSeries: old.finishedSeries, logEnd: old.logEnd,
		scanFrom: l.start(), scanTo: l.next,
		needsKeys: l.rules.OrdersByKey || l.blocked > 0 || l.parked.Stats(never).Blocked > 0 ||
			l.rules.Keys.takeTurns() || l.rules.IsUnique,
	}
	l.resetLanes()
	maps.Copy(l.index.series, old.series)
	for offset, h := range old.holdings {
		if h.series != 0 {
			l.index.holdings[offset] = holding{series: h.series}
		}
	}
}

// NeedsScan reports whether the index has to be completed with NextScan and Scan. A group that uses
// no keys and no unique jobs never needs that.
func (l *Ledger) NeedsScan() bool { return !l.index.isComplete() && l.index.needsKeys }

// NextScan returns the offset from which Scan needs an offer, or false if the index is complete.
func (l *Ledger) NextScan() (batch.Offset, bool) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	x := &l.index
	for span := range l.unfinished(x.scanFrom, x.scanTo) {
		x.scanFrom = span.First
		return span.First, true
	}
	x.scanFrom = x.scanTo
	return 0, false
}

// Scan adds the unfinished records of an offer to the index. It ignores an outdated offer.
//
// It stops at an exclusive lock whose record has been deleted, because any later record could have
// the same key. The caller must then wait and scan again, until that lock has ended.
func (l *Ledger) Scan(o Offer, at Moment) (mustWait bool) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	x, tags := &l.index, tagCursor(o.Tags)
	if o.Inspection != l.Inspection() || o.From != x.scanFrom {
		return false
	}
	for span, e := range l.unfinished(o.From, min(o.End, x.scanTo)) {
		if span.Phase == share.Acquired && e.isExclusive && !o.has(e.offset) {
			x.scanFrom = e.offset
			return true
		}
		if span.Phase.IsDead() {
			continue
		}
		isBlocked := span.Phase == share.Blocked
		for offset := span.First; offset <= span.Last; offset++ {
			t := tags.at(offset)
			if t != nil && t.Series != 0 {
				t.IsVoid = t.IsVoid || e != nil && e.isCancelled
				if !l.keepsID(t, at) {
					t.Series = 0
				}
			}
			l.findDuplicates(t)
			if (t == nil || !x.add(t, isBlocked)) && isBlocked {
				x.unblocked = append(x.unblocked, offset)
			}
			l.enter(offset, &span, t)
		}
	}
	x.scanFrom = o.End
	return false
}

func (o *Offer) has(offset batch.Offset) bool {
	i := sort.Search(len(o.Runs), func(i int) bool { return o.Runs[i].Last >= offset })
	return i < len(o.Runs) && o.Runs[i].First <= offset
}
