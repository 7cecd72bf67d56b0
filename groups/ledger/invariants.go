package ledger

import (
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file asserts the rules of ../dispatch/DESIGN.md that one ledger can see, and that its counts
// and indexes agree with its records. Every call is behind invariant.Enabled. The loops use if
// statements, because invariant.Check would allocate for each record.

// checkedPerChange bounds the average number of elements that are checked for one change. A ledger
// of up to this size is checked after every change, and one of n times the size after every nth.
const checkedPerChange = 256

// audit is what checkInvariants remembers between its calls.
type audit struct {
	// uncounted is the number of finished offsets that are in no total, such as those before the
	// group's start offset. It is negative if the group has been reset to an earlier offset.
	uncounted int64
	locks     int // Ledger.locks after the previous change
	credit    int // elements that may be checked
}

// newAudit returns the audit of a ledger that starts with a state and the totals of a grant.
func newAudit(state share.State, totals *share.Totals) audit {
	a := audit{uncounted: int64(state.Next) - state.Len(), locks: int(state.Stats(never).Acquired)}
	if totals != nil {
		a.uncounted -= counted(totals)
	}
	return a
}

func counted(t *share.Totals) int64 { return t.Accepted + t.DeadLettered + t.Dropped + t.Skipped }

// checkInvariants panics if the ledger is inconsistent. Each exported method that changes the
// ledger defers it.
func (l *Ledger) checkInvariants() {
	// Rule 2. A previous leader or a higher limit may have left more locks, but none is added then.
	if limit := max(l.rules.LocksMax, l.audit.locks); l.locks > limit {
		invariant.Unreachable("ledger: %d records are locked, want at most %d", l.locks, limit)
	}
	l.audit.locks = l.locks
	l.audit.credit += checkedPerChange
	if l.audit.credit < l.checkCost() {
		return
	}
	l.audit.credit = 0
	l.checkEntries()
	l.checkCounts()
	l.checkParked()
	l.checkAccounted()
	l.checkHoldings()
	l.checkBlocked()
	l.checkLines()
	l.checkSizes()
	if l.lanes != nil {
		l.checkSeats()
		l.lanes.checkLanes()
		l.lanes.checkTurns()
	}
}

// checkCost estimates the number of elements that a complete check visits.
func (l *Ledger) checkCost() int {
	x := &l.index
	cost := len(l.entries) + int(l.parked.Len()+l.unread.state.Bytes()) + len(l.events.all) +
		len(x.holdings) + len(x.series) + x.chained + len(x.unblocked) + len(x.lines.places)
	if l.lanes != nil {
		cost += len(l.lanes.byKey) + len(l.lanes.seats)
	}
	return cost
}

// checkShare asserts the second part of rule 2 after an Acquire, before which the member held the
// given number of records.
func (l *Ledger) checkShare(w *Demand, before int) {
	limit := max(l.rules.LocksMax/max(w.Sharers, 1), 1, before)
	if held := l.held[w.Owner]; held > limit {
		invariant.Unreachable("ledger: owner %d, one of %d, holds %d records, want at most %d",
			w.Owner, w.Sharers, held, limit)
	}
}

// checkEntries asserts rule 1: a record has at most one entry, which has at most one owner, and was
// taken from no other. It also asserts that no timeout and no change would be missed.
func (l *Ledger) checkEntries() {
	prev := batch.Offset(-1)
	for i := range l.entries {
		e := &l.entries[i]
		isAcquired := e.phase == share.Acquired
		isInBackoff := e.phase.AwaitsRetry() && e.until > 0
		switch {
		case e.offset <= prev:
			invariant.Unreachable("ledger: an entry has offset %d, want more than %d", e.offset, prev)
		case e.offset >= l.next:
			invariant.Unreachable("ledger: an entry has offset %d, want less than %d", e.offset, l.next)
		case isAcquired && !e.prevPhase.AwaitsRetry():
			invariant.Unreachable("ledger: owner %d has taken offset %d in phase %d, want a free record",
				e.owner, e.offset, e.prevPhase)
		case !isAcquired && e.owner != 0:
			invariant.Unreachable("ledger: offset %d in phase %d has owner %d, want none",
				e.offset, e.phase, e.owner)
		case isAcquired && e.until < l.lockEnd:
			invariant.Unreachable("ledger: lockEnd is %d, want at most %d for offset %d",
				l.lockEnd, e.until, e.offset)
		case isInBackoff && e.until < l.firstDue:
			invariant.Unreachable("ledger: firstDue is %d, want at most %d for offset %d",
				l.firstDue, e.until, e.offset)
		case e.isDirty && !l.isDirty:
			invariant.Unreachable("ledger: it is clean, want it dirty for offset %d", e.offset)
		}
		prev = e.offset
	}
	for offset := range l.deadlines {
		if rest := l.from(offset); len(rest) == 0 || rest[0].offset != offset {
			invariant.Unreachable("ledger: offset %d has a deadline and no entry, want both", offset)
		}
	}
}

// checkCounts recounts what updateCounts maintains.
func (l *Ledger) checkCounts() {
	var locks, leased, done, blocked, dead, ready, lined int
	held := map[Owner]int{}
	for i := range l.entries {
		switch e := &l.entries[i]; {
		case e.phase == share.Acquired:
			locks++
			held[e.owner]++
		case e.phase == share.Done:
			done++
		case e.phase == share.Blocked:
			blocked++
		case e.phase.IsDead():
			dead++
		case e.isReady():
			ready++
		case e.until == inLine:
			lined++
		}
	}
	for h, want := range held {
		if l.held[h] != want {
			invariant.Unreachable("ledger: owner %d counts %d locks, want %d", h, l.held[h], want)
		}
		if h.IsLease() {
			leased += want
		}
	}
	checkEqual("the count of owners", len(l.held), len(held))
	checkEqual("the count of locks", l.locks, locks)
	checkEqual("the count of leased locks", l.leased, leased)
	checkEqual("the count of done entries", l.done, done)
	checkEqual("the count of blocked entries", l.blocked, blocked)
	checkEqual("the count of dead entries", l.dead, dead)
	checkEqual("the count of ready entries", l.ready, ready)
	checkEqual("the count of entries in line", l.lined, lined)
}

func checkEqual[T ~int | ~int64](what string, got, want T) {
	if got != want {
		invariant.Unreachable("ledger: %s is %d, want %d", what, got, want)
	}
}

// checkParked asserts the rest of rule 1: a parked record has no owner and no entry.
func (l *Ledger) checkParked() {
	dead, due := int64(0), batch.UnixMs(never)
	for span := range l.parked.All() {
		switch rest := l.from(span.First); {
		case span.Phase == share.Acquired:
			invariant.Unreachable("ledger: acquired offset %d is parked, want an entry", span.First)
		case span.Last >= l.next:
			invariant.Unreachable("ledger: offset %d is parked, want less than %d", span.Last, l.next)
		case len(rest) > 0 && rest[0].offset <= span.Last:
			invariant.Unreachable("ledger: offset %d is parked and has an entry, want only one",
				rest[0].offset)
		}
		if span.Phase.IsDead() {
			dead += span.Len()
		}
		isInLine := l.lanes != nil && span.Due == 0
		if span.Phase.AwaitsRetry() && !isInLine {
			due = min(due, span.Due)
		}
	}
	checkEqual("the count of parked dead records", l.parkedDead, dead)
	checkEqual("the first parked due time", l.parkedDue, due)
}

// checkAccounted asserts rule 12: each offset below the horizon is unfinished, unread, or in one
// total.
func (l *Ledger) checkAccounted() {
	if !l.IsUnread(l.next) {
		invariant.Unreachable("ledger: the next offset %d is dropped, want an unread one", l.next)
	}
	if l.totals.Dropped == math.MaxInt64 { // AddDropped has stopped counting.
		return
	}
	finished := int64(l.Horizon()) - int64(l.Len())
	for span := range l.unreadIn(l.next, l.Horizon()) {
		finished -= span.Len()
	}
	checkEqual("the sum of the totals", counted(&l.totals), finished-l.audit.uncounted)
}

// checkHoldings asserts the first part of rule 14, that a key has one holder, and recounts the
// holders of keys and the runs of series.
func (l *Ledger) checkHoldings() {
	x := &l.index
	holders, runs := map[uint64]int32{}, map[uint64]int32{}
	for offset, h := range x.holdings {
		if h.series != 0 {
			runs[h.series]++
		}
		if h.key == 0 {
			continue
		}
		holders[h.key]++
		// Only a scan finds records that were delivered before ordering was turned on.
		if n := x.chains[h.key].holders; offset >= x.scanTo && n != 1 {
			invariant.Unreachable("ledger: the key of offset %d has %d holders, want 1", offset, n)
		}
	}
	checkEqual("the count of held keys", len(x.chains), len(holders))
	for key, want := range holders {
		if got := x.chains[key].holders; got != want {
			invariant.Unreachable("ledger: key %x counts %d holders, want %d", key, got, want)
		}
	}
	for id, s := range x.series {
		if s.unfinished != runs[id] {
			invariant.Unreachable("ledger: series %x counts %d unfinished runs, want %d",
				id, s.unfinished, runs[id])
		}
		delete(runs, id)
	}
	checkEqual("the count of forgotten series with unfinished runs", len(runs), 0)
}

// checkBlocked asserts the rest of rule 14: exactly the blocked records wait for a key, in offset
// order, and a record that is finished or dead has passed its key on.
func (l *Ledger) checkBlocked() {
	x := &l.index
	var waiting []batch.Offset
	for key, c := range x.chains {
		if !slices.IsSorted(c.blocked) {
			invariant.Unreachable("ledger: %v wait for key %x, want ascending offsets", c.blocked, key)
		}
		waiting = append(waiting, c.blocked...)
	}
	checkEqual("the count of chained records", x.chained, len(waiting))
	waiting = append(waiting, x.unblocked...)
	for offset, p := range x.lines.places {
		if p.waits {
			waiting = append(waiting, offset)
		}
	}
	slices.Sort(waiting)
	var live []batch.Offset // unfinished and not dead, in offset order
	for span := range l.unfinished(0, l.next) {
		for offset := span.First; offset <= span.Last && !span.Phase.IsDead(); offset++ {
			live = append(live, offset)
			_, waits := slices.BinarySearch(waiting, offset)
			if want := span.Phase == share.Blocked && !x.awaitsScan(offset); waits != want {
				invariant.Unreachable("ledger: offset %d in phase %d waits for a key: %t, want %t",
					offset, span.Phase, waits, want)
			}
		}
	}
	for offset, h := range x.holdings {
		_, isLive := slices.BinarySearch(live, offset)
		// A record that was dropped while it was blocked holds its key until the next unblock.
		_, waits := slices.BinarySearch(waiting, offset)
		if !isLive && !waits {
			invariant.Unreachable("ledger: offset %d is finished or dead and holds %+v, want nothing",
				offset, h)
		}
	}
}

// checkLines asserts rule 36: each line begins with an unfinished record that does not wait for it,
// and lists all records that have a place in it.
func (l *Ledger) checkLines() {
	x, listed := &l.index.lines, 0
	for series, line := range x.bySeries {
		if p := x.places[line[0]]; p != (place{series: series}) {
			invariant.Unreachable("ledger: line %x begins with %+v, want a free record", series, p)
		}
		for _, offset := range line {
			if _, ok := x.places[offset]; ok {
				listed++
			}
		}
	}
	checkEqual("the count of places in lines", len(x.places), listed)
	for offset := range x.places {
		isLive := false
		for span := range l.unfinished(offset, offset+1) {
			isLive = !span.Phase.IsDead()
		}
		if !isLive {
			invariant.Unreachable("ledger: offset %d is finished or dead, want it in no line", offset)
		}
	}
}

// checkSizes recounts the names and events, on which the memory limits rely.
func (l *Ledger) checkSizes() {
	names, bytes := 0, int64(0)
	for _, run := range l.names.runs {
		names += len(run)
	}
	for i := range l.events.all {
		bytes += l.events.all[i].Bytes()
	}
	checkEqual("the count of names", l.names.count, names)
	checkEqual("the size of the events", l.events.bytes, bytes)
}

// checkSeats asserts that exactly the ready entries are dealt, and that exactly the acquired ones
// are running, once the scan has found them.
func (l *Ledger) checkSeats() {
	occupied := 0
	for i := range l.entries {
		e := &l.entries[i]
		var want seatState
		switch {
		case e.isReady():
			want = seatDealt
		case e.phase == share.Acquired && !l.index.awaitsScan(e.offset):
			want = seatRunning
		default:
			continue
		}
		if got := l.lanes.seats[e.offset].state; got != want {
			invariant.Unreachable("ledger: the seat of offset %d has state %d, want %d",
				e.offset, got, want)
		}
		occupied++
	}
	dealt, running := map[uint64]int32{}, map[uint64]int32{}
	for _, s := range l.lanes.seats {
		if s.state == seatDealt {
			dealt[s.key]++
		} else if s.state == seatRunning {
			running[s.key]++
		}
	}
	inLanes := 0
	for key, n := range l.lanes.byKey {
		switch {
		case n.dealt != dealt[key]:
			invariant.Unreachable("ledger: lane %x counts %d dealt records, want %d",
				key, n.dealt, dealt[key])
		case n.running != running[key]:
			invariant.Unreachable("ledger: lane %x counts %d running records, want %d",
				key, n.running, running[key])
		}
		inLanes += int(n.dealt + n.running)
	}
	checkEqual("the count of dealt and running records", inLanes, occupied)
}

// checkLanes asserts that a lane with records is in the ring, rests, or is at its concurrency
// limit. Nothing would give it a turn otherwise.
func (t *lanes) checkLanes() {
	var listed, inRing, resting int
	for key, n := range t.byKey {
		listed += len(n.again) + len(n.fresh)
		switch {
		case n.isInRing:
			inRing++
		case n.restIndex >= 0:
			resting++
		case !n.isEmpty() && t.readyAt(n) != never:
			invariant.Unreachable("ledger: lane %x is ready at %v and has no place, want a turn or a rest",
				key, t.readyAt(n))
		}
	}
	checkEqual("the count of records in lanes", t.listed, listed)
	checkEqual("the count of lanes in the ring", t.inRing, inRing)
	checkEqual("the count of resting lanes", len(t.resting), resting)
}

// checkTurns asserts the links of the ring and the order of the heap.
func (t *lanes) checkTurns() {
	length, last := 0, (*lane)(nil)
	for n := t.first; n != nil && length <= t.inRing; n = n.next {
		length, last = length+1, n
	}
	checkEqual("the length of the ring", length, t.inRing)
	if t.last != last {
		invariant.Unreachable("ledger: the last lane is %+v, want %+v", t.last, last)
	}
	for i, n := range t.resting {
		checkEqual("the heap index of a lane", int(n.restIndex), i)
		if parent := t.resting[max(i-1, 0)/2]; n.restUntil < parent.restUntil {
			invariant.Unreachable("ledger: lane %x rests until %v, want at least its parent's %v",
				n.key, n.restUntil, parent.restUntil)
		}
	}
}
