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

// WaitingMax is how many records a ledger keeps beside the locked ones: those that wait for a retry
// or a dead letter. With so many, no new ones are handed out.
const WaitingMax = 20_000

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
	firstS  uint32        // that at which this ledger has first had it, in seconds
	holder  Holder
	count   int16
	phase   share.Phase
	before  share.Phase // from which it was taken
	isDirty bool        // it has changed since the last Change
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
	isDirty bool

	held              map[Holder]int
	locks, ready      int
	dead, done        int
	lockEnd, firstDue int64 // no lock ends and no record is due before

	counts Counts
}

// Counts are what has happened to records.
type Counts struct {
	Delivered, Redelivered int64 // the first includes the second
	Accepted, Released     int64
	Rejected, Expired      int64 // the latter are locks that ran out
	// Archived were given up: rejected, at their limit, or gone from the log. Buried have a dead
	// letter.
	Archived, Buried int64
}

// New returns the ledger of a stored state, cut to a partition that ends at end. seed is for the
// jitter.
func New(state share.State, end batch.Offset, rules Rules, at Moment, seed uint64) *Ledger {
	l := &Ledger{
		rules: rules, rand: rand.New(rand.NewPCG(seed, 0)), held: map[Holder]int{},
		next: min(state.Next, end), isDirty: state.Next > end, lockEnd: never, firstDue: never,
	}
	for _, span := range state.Spans {
		for offset := span.First; offset <= span.Last && offset < end; offset++ {
			l.entries = append(l.entries, entry{offset: offset, firstS: seconds(at)})
			l.restore(&l.entries[len(l.entries)-1], span)
		}
	}
	l.Tick(at)
	return l
}

// restore begins with a crash or a change of leader, which has taken all locks. That was no fault
// of the records: none is a suspect for it, and one that was on its last delivery has that again.
func (l *Ledger) restore(e *entry, span share.Span) {
	e.phase, e.count = span.Phase, span.Count
	if mutant.On(mutant.ShareCountForgotten) {
		e.count = 0
	}
	if e.phase == share.Held {
		e.phase, e.count = share.Orphaned, min(e.count, l.rules.DeliveryLimit-1)
		e.isDirty, l.isDirty = true, true
	}
	if e.phase.ComesAgain() && !mutant.On(mutant.ShareBackoffForgotten) {
		e.until = int64(span.Due)
	}
	l.tally(e, 1)
}

func seconds(at Moment) uint32 { return uint32(at.Running / time.Second) }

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
	e.phase, e.holder, e.until = to, h, until
	e.isDirty, l.isDirty = true, true
	l.tally(e, 1)
}

// fail ends a delivery without success. The record comes again in the given phase, unless that was
// its last one.
func (l *Ledger) fail(e *entry, as share.Phase, at Moment, backoff Backoff) {
	count := e.count
	if e.before == share.Orphaned && as == share.Lapsed {
		e.count = min(count, l.rules.DeliveryLimit-1)
	}
	switch {
	case e.count >= l.rules.DeliveryLimit && !mutant.On(mutant.ShareLimitIgnored):
		l.giveUp(e, share.Exhausted)
	case backoff.FirstMs == 0 || mutant.On(mutant.ShareBackoffSkipped):
		l.move(e, as, 0, 0)
	default:
		// Now is rounded down, and nothing may come early.
		l.move(e, as, 0, int64(at.Now)+1+backoff.afterMs(count, l.rand.Float64()))
	}
}

func (l *Ledger) giveUp(e *entry, as share.Phase) {
	if l.rules.Buries && !mutant.On(mutant.ShareLetterSkipped) {
		l.move(e, as, 0, 0)
	} else {
		l.archive(e)
	}
}

func (l *Ledger) archive(e *entry) {
	l.move(e, share.Done, 0, 0)
	l.counts.Archived++
}

// Tick ends the locks and the backoffs whose time has come, and says whether there were any.
func (l *Ledger) Tick(at Moment) (hasFreed bool) {
	if l.lockEnd > int64(at.Running) && l.firstDue > int64(at.Now) {
		return false
	}
	lockEnd, firstDue := int64(never), int64(never)
	for i := range l.entries {
		e := &l.entries[i]
		if e.phase == share.Held && e.until <= int64(at.Running) {
			l.counts.Expired++
			l.fail(e, share.Lapsed, at, l.rules.Backoff)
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
	wait := time.Duration(l.lockEnd) - at.Running
	if l.firstDue != never {
		wait = min(wait, clock.UnixMs(l.firstDue).Sub(at.Now))
	}
	return wait, l.lockEnd != never || l.firstDue != never
}

// FirstSent returns when a holder has got the record that it has had longest; false if it has none.
func (l *Ledger) FirstSent(h Holder) (first time.Duration, ok bool) {
	for i := 0; i < len(l.entries) && l.held[h] > 0; i++ {
		if e := &l.entries[i]; e.isWith(h) && (!ok || e.sentAt < first) {
			first, ok = e.sentAt, true
		}
	}
	return first, ok
}

// Abandon takes back all that a holder has: it is gone. Its records come again at once.
//
// Perhaps one of them has killed it. That would be the one which it has had longest, for the others
// were only fetched ahead. So that one alone can lose its last delivery, if isBlamed says that the
// holder had nothing older in another partition.
func (l *Ledger) Abandon(h Holder, at Moment, isBlamed bool) {
	first, _ := l.FirstSent(h)
	for i := 0; i < len(l.entries) && l.held[h] > 0 && !mutant.On(mutant.ShareGoneKeeps); i++ {
		switch e := &l.entries[i]; {
		case e.phase != share.Held || e.holder != h:
		case e.until == never:
			l.unsend(e)
		case isBlamed && e.sentAt == first, mutant.On(mutant.ShareAllBlamed):
			l.fail(e, share.Lapsed, at, Backoff{})
			isBlamed = false
		default:
			e.count = min(e.count, l.rules.DeliveryLimit-1)
			l.move(e, share.Lapsed, 0, 0)
		}
	}
}

// Trim archives what would come again and lies below the start of the partition.
func (l *Ledger) Trim(start batch.Offset) {
	for i := 0; i < len(l.entries) && l.entries[i].offset < start; i++ {
		if e := &l.entries[i]; e.phase.ComesAgain() {
			l.archive(e)
		}
	}
	l.skipTo(start)
}

func (l *Ledger) skipTo(offset batch.Offset) {
	if offset > l.next {
		l.next, l.isDirty = offset, true
	}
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

// Change returns what has changed since it was last called, or the whole state.
func (l *Ledger) Change(isWhole bool) share.State {
	change, kept := share.State{Next: l.next}, l.entries[:0]
	for _, e := range l.entries {
		if isWhole && e.phase != share.Done || !isWhole && e.isDirty {
			span := share.Span{First: e.offset, Last: e.offset, Phase: e.phase}
			if e.phase != share.Done {
				span.Count = e.count
			}
			if e.phase.ComesAgain() {
				span.Due = clock.UnixMs(e.until)
			}
			change.Add(span)
		}
		if e.isDirty = false; e.phase != share.Done {
			kept = append(kept, e)
		}
	}
	if cap(kept) > 2*(len(kept)+l.rules.LocksMax) { // A time of failures is over.
		kept = slices.Clone(kept)
	}
	l.entries, l.done, l.isDirty = kept, 0, false
	return change
}

// Dead is a record that waits for its dead letter.
type Dead struct {
	Offset batch.Offset
	Count  int16
	Phase  share.Phase
}

// HasDead says that there are any.
func (l *Ledger) HasDead() bool { return l.dead > 0 }

// Dead returns the first of them.
func (l *Ledger) Dead(most int) (first []Dead) {
	for i := 0; i < len(l.entries) && len(first) < min(most, l.dead); i++ {
		if e := &l.entries[i]; e.phase.IsDead() {
			first = append(first, Dead{e.offset, e.count, e.phase})
		}
	}
	return first
}

// Archive is the end of records that Dead has returned: they have their letters, or need none.
func (l *Ledger) Archive(dead []Dead, haveLetters bool) {
	for _, d := range dead {
		if l.archive(&l.from(d.Offset)[0]); haveLetters {
			l.counts.Buried++
		}
	}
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
	if e := l.first(); e != nil {
		f.Oldest = time.Duration(seconds(at)-e.firstS) * time.Second
	}
	return f
}

// first returns the first entry that is not done, or nil.
func (l *Ledger) first() *entry {
	for i := range l.entries {
		if l.entries[i].phase != share.Done {
			return &l.entries[i]
		}
	}
	return nil
}

// Len is the number of records that were handed out and are not done.
func (l *Ledger) Len() int { return len(l.entries) - l.done }

// HeldBy returns how many records a holder has.
func (l *Ledger) HeldBy(h Holder) int { return l.held[h] }

// TakeCounts returns what has happened since it was last called.
func (l *Ledger) TakeCounts() (c Counts) {
	c, l.counts = l.counts, Counts{}
	return c
}
