package ledger

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// entryBytes is the size of an entry.
const entryBytes = 48

// never is larger than any time or offset.
const never = math.MaxInt64

// Owner identifies the share session or the lease that holds an acquisition lock.
type Owner uint32

// Departed owns the exclusive locks whose session or leader is gone. No session has this value.
const Departed Owner = 0

// entry is the state of one record. It contains no pointers, so the garbage collector does not scan
// entries.
type entry struct {
	offset batch.Offset
	// until depends on the phase. For an acquired record it is the monotonic time at which the lock
	// expires, or never until the response is sent. For a record that awaits a retry it is the due
	// time in Unix milliseconds, or 0 once the retry is due, or inLine.
	until int64
	// sparedBelow is share.Span.SparedBelow.
	sparedBelow batch.Offset
	sentAt      time.Duration // monotonic time of the last delivery
	owner       Owner
	count       int16
	phase       share.Phase
	prevPhase   share.Phase // phase before the last acquisition; Released for a new record
	isDirty     bool        // modified since the last call of Change
	// releasedOnClose means that the member released the record in the request that closes its
	// session.
	releasedOnClose bool
	isDeadLettering bool // its dead letter is being written
	// isExclusive means that other jobs must wait for this one to stop running. A worker that has lost
	// its connection or its leader may still run the job, so the lock then lasts until it expires.
	// ending says what happens to the record at that time.
	isExclusive bool
	ending      ending
	isCancelled bool // the record is dropped unless the current attempt succeeds
	// isInherited means that the lease is from a previous leader, and that its worker has not
	// renewed this lock since. That leader may have stopped before it sent the record.
	isInherited bool
	isAnonymous bool // the record is known to have no schedule ID
}

func (e *entry) isReady() bool { return e.phase.AwaitsRetry() && e.until == 0 }

// isHeldBy reports whether h has acquired the record and the response has been sent.
func (e *entry) isHeldBy(h Owner) bool {
	return e.phase == share.Acquired && e.until != never && e.owner == h
}

// Ledger tracks the unfinished records of one partition for one share group. Records that are
// acquired or ready for redelivery have an entry each. Records that wait for a backoff or a dead
// letter are parked in a compact form (see parked.go). A Ledger is not safe for concurrent use.
type Ledger struct {
	rules Rules
	rand  *rand.Rand

	next    batch.Offset // first offset that the ledger has not read
	entries []entry      // sorted by offset; Done entries stay until the next Change
	// changedTo is next at the last Change. The next delta has all unfinished records from there on.
	changedTo batch.Offset
	// needsSnapshot means that parked records have changed, which a delta would not include.
	isDirty, needsSnapshot bool

	// parked has the unfinished records that have no entry.
	parked     share.State
	parkedDue  clock.UnixMs // earliest due time in parked
	parkedDead int64
	trimmedTo  batch.Offset
	ages       []age // ascending, and never empty

	unread unread
	names  nameIndex
	// duplicates lists unread records that the next Tick drops.
	duplicates []batch.Offset

	index index
	lanes *lanes // nil unless the keys take turns
	// deadlines has the Tag.Deadline of acquired records, until the Change that ends their delivery.
	deadlines map[batch.Offset]clock.UnixMs

	held              map[Owner]int
	locks, ready      int
	leased            int // the locks whose owner is a lease
	dead, done        int
	blocked, lined    int   // lined counts the entries that are in line
	lockEnd, firstDue int64 // lower bounds of the next lock expiry and the next retry

	totals share.Totals
	counts Counts
	report *Report
	events events

	expired []Expiry // until TakeExpired

	audit audit // used only if invariant.Enabled
}

// New builds a ledger from the state that the coordinator has granted. It discards the state at and
// after end, the end offset of the partition.
func New(grant *share.Grant, end batch.Offset, rules Rules, at Moment) *Ledger {
	state := grant.State
	l := &Ledger{
		rules: rules, rand: rand.New(rand.NewPCG(uint64(grant.FencingToken), 0)), held: map[Owner]int{},
		next: min(state.Next, end), isDirty: state.Next > end, lockEnd: never, firstDue: never,
		ages: []age{{0, at.Running}}, deadlines: map[batch.Offset]clock.UnixMs{},
	}
	if grant.Totals != nil {
		l.totals = *grant.Totals
	}
	state = state.With(share.State{Next: l.next})
	if invariant.Enabled {
		l.audit = newAudit(state, grant.Totals) // Tick makes the first check.
	}
	l.setParked(l.loadUnread(state))
	l.changedTo = l.next
	l.resetIndex()
	// A crash or a leader change has ended the sessions. Their deliveries do not count as attempts.
	l.load(l.parked.Acquired())
	for i := range l.entries {
		e := &l.entries[i]
		if !e.owner.IsLease() {
			l.openReport().Interrupted.add(e.offset, e.offset)
		}
		if e.isExclusive || e.owner.IsLease() {
			l.renew(e, at) // The previous leader may have renewed the lock until now.
			e.isInherited, e.prevPhase, e.sentAt = true, share.Released, at.Running
		} else {
			l.interrupt(e, share.Orphaned)
		}
	}
	l.Tick(at)
	return l
}

// Configure replaces the rules. Existing lock deadlines and backoffs do not change.
func (l *Ledger) Configure(rules Rules) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	old := l.rules
	l.rules = rules
	if rules.IsUnique != old.IsUnique {
		l.ForgetNames() // The search has not looked for duplicates.
	}
	if rules.OrdersByKey != old.OrdersByKey || rules.Keys != old.Keys ||
		rules.IsUnique != old.IsUnique {
		l.resetIndex()
	}
}

// updateCounts adds an entry to the per-phase counters (by is 1) or removes it (by is -1).
func (l *Ledger) updateCounts(e *entry, by int) {
	switch {
	case e.phase == share.Acquired:
		l.locks += by
		if e.owner.IsLease() {
			l.leased += by
		}
		l.held[e.owner] += by
		if l.held[e.owner] == 0 {
			delete(l.held, e.owner)
		}
	case e.phase == share.Done:
		l.done += by
	case e.phase == share.Blocked:
		l.blocked += by
	case e.phase.IsDead():
		l.dead += by
	case e.until == 0:
		l.ready += by
	case e.until == inLine:
		l.lined += by
	default:
		l.firstDue = min(l.firstDue, e.until)
	}
}

// move changes the phase of a record and marks it for the next Change.
func (l *Ledger) move(e *entry, to share.Phase, until int64) {
	if e.isCancelled && to != share.Done {
		l.drop(e, share.DropCancelled, Moment{})
		return
	}
	if hasRun := e.phase == share.Acquired && e.until != never; hasRun && !e.isAnonymous {
		e.sparedBelow = max(e.sparedBelow, l.rules.SparesBelow)
	}
	if deadline, ok := l.deadlines[e.offset]; ok {
		// The record is dropped when it is read after its deadline, and keeps its key until then.
		until = min(until, int64(deadline)+1)
	}
	if l.lanes != nil {
		until = l.reseat(e, to, until)
	}
	if to == share.Done || to.IsDead() {
		l.index.finish(e.offset, l.next)
	}
	l.updateCounts(e, -1)
	e.phase, e.owner, e.until, e.releasedOnClose = to, 0, until, false
	e.isDirty, l.isDirty = true, true
	l.updateCounts(e, 1)
}

// Tick expires the locks and ends the backoffs that are due, and makes the records ready whose keys
// have become free. It reports whether there were any, or whether a key may get a turn again.
func (l *Ledger) Tick(at Moment) bool {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	hasFreed := l.tickLanes(at)
	hasFreed = l.endTimeouts(at) || hasFreed
	hasFreed = l.dropDuplicates(at) || hasFreed
	l.pruneNames()
	return l.unblock() || hasFreed
}

func (l *Ledger) endTimeouts(at Moment) (hasFreed bool) {
	if hasFreed = l.loadAt() <= at.Now; hasFreed && l.lanes != nil {
		l.load(l.parked.EndedBackoffs(at.Now, readyMax))
	} else if hasFreed {
		l.load(l.parked.Due(at.Now, readyMax))
	}
	if l.lockEnd > int64(at.Running) && l.firstDue > int64(at.Now) {
		return hasFreed
	}
	lockEnd, firstDue := int64(never), int64(never)
	for i := range l.entries {
		e := &l.entries[i]
		if e.phase == share.Acquired && e.until <= int64(at.Running) {
			l.expire(e, at)
			hasFreed = true
		}
		switch {
		case e.phase == share.Acquired:
			lockEnd = min(lockEnd, e.until)
		case e.until > int64(at.Now):
			firstDue = min(firstDue, e.until)
		case e.until > 0 && l.lanes != nil:
			l.move(e, e.phase, 0)
			hasFreed = true
		case e.until > 0:
			e.until, hasFreed = 0, true
			l.ready++
		}
	}
	l.lockEnd, l.firstDue = lockEnd, firstDue
	return hasFreed
}

// NextTick returns the time until Tick should next be called, or false if no deadline is pending.
func (l *Ledger) NextTick(at Moment) (time.Duration, bool) {
	end := time.Duration(l.lockEnd)
	if l.lanes != nil {
		end = min(end, l.lanes.nextAdvance())
	}
	wait, due := end-at.Running, min(clock.UnixMs(l.firstDue), l.loadAt())
	if due != never {
		wait = min(wait, due.Sub(at.Now))
	}
	return wait, end != never || due != never
}

// from returns the entries at and after offset.
func (l *Ledger) from(offset batch.Offset) []entry {
	i, _ := slices.BinarySearchFunc(l.entries, offset, func(e entry, offset batch.Offset) int {
		return cmp.Compare(e.offset, offset)
	})
	return l.entries[i:]
}

// IsDirty reports whether there is a change to store.
func (l *Ledger) IsDirty() bool { return l.isDirty }

// Change returns the changes since its last call, or the full state if isSnapshot is true. It also
// removes the Done entries, and parks the records that wait for a backoff, a key or a dead letter.
func (l *Ledger) Change(wantSnapshot bool) (_ share.State, isSnapshot bool) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	var change, parking share.Builder
	isSnapshot, kept := wantSnapshot || l.needsSnapshot, l.entries[:0]
	var passed []share.Span // the records that Reach has parked
	if !isSnapshot && l.parked.Next > l.changedTo {
		passed = slices.Collect(l.parked.Between(l.changedTo, l.next))
	}
	for _, e := range l.entries {
		for ; len(passed) > 0 && passed[0].First < e.offset; passed = passed[1:] {
			change.Add(passed[0])
		}
		if isSnapshot || e.isDirty || e.offset >= l.changedTo {
			change.Add(e.span())
		}
		if e.phase != share.Acquired && len(l.deadlines) > 0 {
			delete(l.deadlines, e.offset)
		}
		e.isDirty = false
		if e.shouldPark() {
			parking.Add(e.span())
			l.updateCounts(&e, -1)
		} else if e.phase != share.Done {
			kept = append(kept, e)
		}
	}
	for _, span := range passed {
		change.Add(span)
	}
	readFrom := l.changedTo
	l.changedTo, l.events.changed = l.next, len(l.events.all)
	if cap(kept) > 2*(len(kept)+l.rules.LocksMax) { // Free the memory after a burst of failures.
		kept = slices.Clone(kept)
	}
	l.entries, l.done, l.firstDue, l.isDirty, l.needsSnapshot = kept, 0, never, false, false
	if more := parking.State(l.next); more.Len() > 0 {
		l.setParked(l.parked.With(more))
	}
	if isSnapshot {
		return l.withUnread(l.parked.With(change.State(l.next)), true, readFrom), true
	}
	return l.withUnread(change.State(l.next), false, readFrom), false
}

func (e *entry) span() share.Span {
	span := share.Span{First: e.offset, Last: e.offset, Phase: e.phase}
	if e.phase != share.Done {
		span.Count = e.count
	}
	if e.phase != share.Done && e.phase != share.Acquired { // A new leader spares an acquired job.
		span.SparedBelow = e.sparedBelow
	}
	if e.phase.AwaitsRetry() {
		span.Due = clock.UnixMs(max(e.until, 0))
	}
	if e.phase == share.Acquired && e.isExclusive {
		span.Due |= share.FlagExclusive
	}
	if e.phase == share.Acquired && e.isCancelled {
		span.Due |= share.FlagCancelled
	}
	if e.phase == share.Acquired && e.owner.IsLease() {
		span.Due |= clock.UnixMs(e.owner) << share.LeaseShift
	}
	return span
}

// Stats holds the gauges of a ledger.
type Stats struct {
	Acquired int
	// Oldest is how long the ledger has tracked its first unfinished record.
	Oldest time.Duration
}

// Stats returns the current gauges.
func (l *Ledger) Stats(at Moment) Stats {
	f := Stats{Acquired: l.locks}
	if l.Len() > 0 {
		f.Oldest = (at.Running - l.ages[l.ageOf(l.start())].since).Truncate(time.Second)
	}
	return f
}

// start returns the first offset that is not done.
func (l *Ledger) start() batch.Offset {
	start := l.next
	if l.parked.Len() > 0 {
		start = l.parked.Start()
	}
	for i := range l.entries {
		if e := &l.entries[i]; e.phase != share.Done {
			return min(start, e.offset)
		}
	}
	return start
}

// Len returns the number of unfinished records.
func (l *Ledger) Len() int { return len(l.entries) - l.done + int(l.parked.Len()) }

// Bytes estimates the memory used by the unfinished records.
func (l *Ledger) Bytes() int64 {
	bytes := int64(len(l.entries)-l.done)*entryBytes + l.parked.Bytes() + l.index.bytes() +
		l.unread.state.Bytes() + l.NamesBytes()
	if l.lanes != nil {
		bytes += l.lanes.bytes()
	}
	return bytes + l.events.bytes
}

// IsFull reports whether too many records are unfinished for new records to be delivered.
// A ledger that has only read far ahead is not full while it has records to deal.
func (l *Ledger) IsFull() bool {
	return l.room() <= 0 && (l.lanes == nil || l.ready == 0 && l.index.isComplete() && !l.hasTurns())
}

// room returns how many more records the ledger may track.
func (l *Ledger) room() int { return l.rules.LocksMax + l.rules.WaitingMax - l.Len() }

// AcquiredBy returns the number of records that h has acquired.
func (l *Ledger) AcquiredBy(h Owner) int { return l.held[h] }
