package ledger

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// entryBytes is the size of an entry.
const entryBytes = 40

// never is behind all times.
const never = math.MaxInt64

// Holder is a member in one session. It is never 0.
type Holder uint32

// entry is one record. It has no pointer, so the collector does not look at a million of them.
type entry struct {
	offset batch.Offset
	// until is, of a held record, the running time at which its lock ends: never, while its member has
	// not been answered. Of one that comes again it is the due time, 0 once that has come.
	until   int64
	sentAt  time.Duration // the running time of its last delivery
	holder  Holder
	count   int16
	phase   share.Phase
	before  share.Phase // from which it was taken
	isDirty bool        // it has changed since the last Change
	// isReturned says that its member has released it in the request that closes the session.
	isReturned bool
	isPosting  bool // its dead letter is being written
}

func (e *entry) isReady() bool { return e.phase.ComesAgain() && e.until == 0 }

// isWith says that the holder has the record and may know it.
func (e *entry) isWith(h Holder) bool {
	return e.phase == share.Held && e.until != never &&
		(e.holder == h || mutant.On(mutant.ShareAnybodyAcks))
}

// Ledger is one partition of one share group. It is not safe for concurrent use.
type Ledger struct {
	rules Rules
	rand  *rand.Rand

	next    batch.Offset // from here on nothing was handed out
	entries []entry      // by offset; those that are done stay until the next Change
	// needsWhole says that parked records have changed, which a delta would not show.
	isDirty, needsWhole bool

	// parked has the unfinished records that have no entry.
	parked     share.State
	parkedDue  clock.UnixMs // the first
	parkedDead int64
	trimmedTo  batch.Offset
	ages       []age // ascending, and never empty

	held              map[Holder]int
	locks, ready      int
	dead, done        int
	lockEnd, firstDue int64 // no lock ends and no record is due before

	totals share.Totals
	counts Counts
	report *Report
}

// New returns the ledger of a granted state, cut to a partition that ends at end.
func New(grant *share.Grant, end batch.Offset, rules Rules, at Moment) *Ledger {
	state := grant.State
	l := &Ledger{
		rules: rules, rand: rand.New(rand.NewPCG(uint64(grant.Tenure), 0)), held: map[Holder]int{},
		next: min(state.Next, end), isDirty: state.Next > end, lockEnd: never, firstDue: never,
		ages: []age{{0, at.Running}},
	}
	if grant.Totals != nil && !mutant.On(mutant.ShareTotalsForgotten) {
		l.totals = *grant.Totals
	}
	l.setParked(state.With(share.State{Next: l.next}))
	// A crash or a change of leader has ended all locks. That was no fault of the records.
	l.load(l.parked.Held())
	for i := range l.entries {
		e := &l.entries[i]
		if mutant.On(mutant.ShareCountForgotten) {
			e.count = 0
		} else if mutant.On(mutant.ShareHandoverCounts) {
			e.count++
		}
		l.interrupt(e, share.Orphaned)
	}
	if mutant.On(mutant.ShareBackoffForgotten) {
		l.load(l.parked.Due(never, readyMax))
	}
	l.Tick(at)
	return l
}

// Configure gives the ledger other rules, for what happens from now on.
func (l *Ledger) Configure(rules Rules) { l.rules = rules }

// tally counts an entry in, or out.
func (l *Ledger) tally(e *entry, by int) {
	switch {
	case e.phase == share.Held:
		l.locks += by
		if l.held[e.holder] += by; l.held[e.holder] == 0 {
			delete(l.held, e.holder)
		}
	case e.phase == share.Done:
		l.done += by
	case e.phase.IsDead():
		l.dead += by
	case e.until == 0:
		l.ready += by
	default:
		l.firstDue = min(l.firstDue, e.until)
	}
}

// move is every change of a record that is stored.
func (l *Ledger) move(e *entry, to share.Phase, h Holder, until int64) {
	l.tally(e, -1)
	e.phase, e.holder, e.until, e.isReturned = to, h, until, false
	e.isDirty, l.isDirty = true, true
	l.tally(e, 1)
}

// Tick ends the locks and the backoffs whose time has come, and says whether there were any.
func (l *Ledger) Tick(at Moment) (hasFreed bool) {
	if hasFreed = l.loadAt() <= at.Now; hasFreed {
		l.load(l.parked.Due(at.Now, readyMax))
	}
	if l.lockEnd > int64(at.Running) && l.firstDue > int64(at.Now) {
		return hasFreed
	}
	lockEnd, firstDue := int64(never), int64(never)
	for i := range l.entries {
		e := &l.entries[i]
		if e.phase == share.Held && e.until <= int64(at.Running) {
			l.counts.Expired++
			l.failSilently(e, at)
			hasFreed = true
		}
		switch {
		case e.phase == share.Held:
			lockEnd = min(lockEnd, e.until)
		case e.until > int64(at.Now):
			firstDue = min(firstDue, e.until)
		case e.until > 0:
			e.until, hasFreed = 0, true
			l.ready++
		}
	}
	l.lockEnd, l.firstDue = lockEnd, firstDue
	return hasFreed
}

// NextTick returns how long Tick has nothing to do at least; false if that is for good.
func (l *Ledger) NextTick(at Moment) (time.Duration, bool) {
	wait, due := time.Duration(l.lockEnd)-at.Running, min(clock.UnixMs(l.firstDue), l.loadAt())
	if due != never {
		wait = min(wait, due.Sub(at.Now))
	}
	return wait, l.lockEnd != never || due != never
}

// from returns the entries from an offset on.
func (l *Ledger) from(offset batch.Offset) []entry {
	i, _ := slices.BinarySearchFunc(l.entries, offset, func(e entry, offset batch.Offset) int {
		return cmp.Compare(e.offset, offset)
	})
	return l.entries[i:]
}

// IsDirty says that Change has something to store.
func (l *Ledger) IsDirty() bool { return l.isDirty }

// Change returns what has changed since it was last called, or the whole state. It parks the
// records that wait.
func (l *Ledger) Change(wantsWhole bool) (_ share.State, isWhole bool) {
	var change, parking share.Builder
	isWhole, kept := wantsWhole || l.needsWhole, l.entries[:0]
	for _, e := range l.entries {
		if isWhole || e.isDirty {
			change.Add(e.span())
		}
		if e.isDirty = false; e.shouldPark() {
			parking.Add(e.span())
			l.tally(&e, -1)
		} else if e.phase != share.Done {
			kept = append(kept, e)
		}
	}
	if cap(kept) > 2*(len(kept)+l.rules.LocksMax) { // A time of failures is over.
		kept = slices.Clone(kept)
	}
	l.entries, l.done, l.firstDue, l.isDirty, l.needsWhole = kept, 0, never, false, false
	if more := parking.State(l.next); more.Len() > 0 {
		l.setParked(l.parked.With(more))
	}
	if isWhole {
		return l.parked.With(change.State(l.next)), true
	}
	return change.State(l.next), false
}

func (e *entry) span() share.Span {
	span := share.Span{First: e.offset, Last: e.offset, Phase: e.phase}
	if e.phase != share.Done {
		span.Count = e.count
	}
	if e.phase.ComesAgain() {
		span.Due = clock.UnixMs(e.until)
	}
	return span
}

// Figures are how a ledger stands.
type Figures struct {
	Held int
	// Oldest is for how long the ledger has had the first record that is not done.
	Oldest time.Duration
}

// Figures returns them.
func (l *Ledger) Figures(at Moment) Figures {
	f := Figures{Held: l.locks}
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

// Len is the number of records that were handed out and are not done.
func (l *Ledger) Len() int { return len(l.entries) - l.done + int(l.parked.Len()) }

// Bytes is about the memory that those records take.
func (l *Ledger) Bytes() int64 { return int64(len(l.entries)-l.done)*entryBytes + l.parked.Bytes() }

// IsFull says that no new records are handed out, because too many wait.
func (l *Ledger) IsFull() bool { return l.room(&Want{}) <= 0 }

// Held returns how many records all holders have.
func (l *Ledger) Held() int { return l.locks }

// HeldBy returns how many records a holder has.
func (l *Ledger) HeldBy(h Holder) int { return l.held[h] }
