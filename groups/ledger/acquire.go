package ledger

import (
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// Want is what a member asks for.
type Want struct {
	Holder Holder
	// Sharers is how many members fetch from the partition. Each may have an equal part of the locks.
	Sharers int
	// Records is how many it still wants. Unless that IsExact, it also takes the rest of a batch.
	Records int
	IsExact bool
	// Portion is the least credit that is worth a read. A member that holds much waits for that.
	Portion int
	// HasSome says that its answer has records already, from whichever partition.
	HasSome bool
	// From is where the batches end that its response already has of this partition. A response
	// ascends, so a record that becomes ready below that is left for the next one.
	From batch.Offset
	// NoNew leaves out records that were never handed out: there is no memory for more.
	NoNew bool
}

// credit is how many more records the member may hold.
func (l *Ledger) credit(w *Want) int {
	whole := max(l.rules.LocksMax/max(w.Sharers, 1), 1)
	own := whole - l.held[w.Holder]
	if own < min(w.Portion, whole*3/4) {
		return 0
	}
	if mutant.On(mutant.ShareCreditUnshared) {
		own = l.rules.LocksMax
	}
	if mutant.On(mutant.ShareLocksUnbounded) {
		return own
	}
	return min(own, l.rules.LocksMax-l.locks)
}

// room is how many records may be handed out for the first time.
func (l *Ledger) room(w *Want) int {
	if w.NoNew {
		return 0
	}
	return l.rules.LocksMax + l.rules.WaitingMax - l.Len()
}

// isSuspect says that the record may be one that crashes or hangs its worker. It comes alone, so
// that no other record is blamed for that.
func (e *entry) isSuspect() bool {
	return e.phase == share.Lapsed && !mutant.On(mutant.ShareSuspectInCompany)
}

// Supply is what a member could have now.
type Supply struct {
	// From is the first such record, and InRow how many of them follow each other from there.
	From  batch.Offset
	InRow int
	// Records is how many there are at most; 0 if none. IsAll says that it could not take more.
	Records int
	IsAll   bool
	// TakesNew says that it could have what comes behind Next.
	TakesNew bool
	Next     batch.Offset
}

// Supply looks at a partition that can be read up to end.
func (l *Ledger) Supply(w *Want, end batch.Offset) Supply {
	s, most := Supply{From: l.next, Next: l.next}, min(w.Records, l.credit(w))
	if most <= 0 {
		return s
	}
	s.TakesNew = l.room(w) > 0
	s.InRow = int(max(min(end-l.next, batch.Offset(min(most, l.room(w)))), 0))
	s.Records = s.InRow
	for i := 0; l.ready > 0 && i < len(l.entries) && l.entries[i].offset < end; i++ {
		e := &l.entries[i]
		if !e.isReady() {
			continue
		}
		if e.isSuspect() && w.HasSome {
			return Supply{}
		}
		if e.offset < w.From {
			continue
		}
		s.From, s.InRow, s.Records = e.offset, 1, min(s.Records+l.ready, most)
		for rest := l.entries[i:]; s.InRow < min(most, len(rest)) && rest[s.InRow].isReady() &&
			rest[s.InRow].offset == e.offset+batch.Offset(s.InRow); {
			s.InRow++
		}
		break
	}
	s.IsAll = s.Records == most
	return s
}

// Offer is what a read of the partition has found: between From and End there are the records of
// Runs, and no others for this group.
type Offer struct {
	From, End batch.Offset
	Runs      []Run
}

// Run is records in a row, of one batch.
type Run struct {
	First, Last batch.Offset
	EndsBatch   bool
}

// Range is records in a row that a member gets, each for the Count-th time.
type Range struct {
	First, Last batch.Offset
	Count       int16
}

// taking is one Take.
type taking struct {
	l      *Ledger
	w      *Want
	credit int
	ranges []Range
}

// Take locks records of an offer for a member, appends them to ranges, and takes them off what it
// wants. The locks do not run before Send, and are undone by Unsend: one of the two must follow.
func (l *Ledger) Take(ranges []Range, w *Want, o Offer, at Moment) []Range {
	t := taking{l: l, w: w, credit: l.credit(w), ranges: ranges}
	from := o.From
	l.noteAge(at)
	for _, run := range o.Runs {
		l.passOver(from, run.First, at)
		from = max(from, run.First)
		if !t.again(from, run.Last) || !t.anew(run.Last) || run.EndsBatch && w.Records <= 0 {
			return t.ranges
		}
		from = max(from, run.Last+1)
	}
	l.passOver(from, o.End, at)
	return t.ranges
}

// passOver takes note that there are no records between two offsets. Those that should have come
// again there were compacted away.
func (l *Ledger) passOver(from, end batch.Offset, at Moment) {
	if from >= end {
		return
	}
	for rest := l.from(from); len(rest) > 0 && rest[0].offset < end; rest = rest[1:] {
		if rest[0].phase.ComesAgain() {
			l.drop(&rest[0], share.DropCompaction, at)
		}
	}
	if end > l.next {
		l.totals.Skipped += int64(end - l.next)
		l.next, l.isDirty = end, true
	}
}

// again takes the records between two offsets that come again, and says whether it would go on.
func (t *taking) again(first, last batch.Offset) bool {
	for rest := t.l.from(first); len(rest) > 0 && rest[0].offset <= last; rest = rest[1:] {
		e := &rest[0]
		if !e.isReady() && (e.phase != share.Held || !mutant.On(mutant.ShareLockIgnored)) {
			continue
		}
		isSuspect := e.isSuspect()
		if !t.hasRoom() || isSuspect && t.w.HasSome {
			return false
		}
		t.l.tally(e, -1)
		if t.lock(e); isSuspect {
			t.w.Records = 0
			return false
		}
	}
	return true
}

// anew takes those up to an offset that nobody has had, likewise.
func (t *taking) anew(last batch.Offset) bool {
	l := t.l
	for room := l.room(t.w); l.next <= last; room-- {
		if room <= 0 || !t.hasRoom() {
			return false
		}
		l.entries = append(l.entries, entry{offset: l.next, phase: share.Released})
		l.next++
		t.lock(&l.entries[len(l.entries)-1])
	}
	return true
}

func (t *taking) hasRoom() bool { return t.credit > 0 && (t.w.Records > 0 || !t.w.IsExact) }

// lock takes an entry that is not counted.
func (t *taking) lock(e *entry) {
	e.before = e.phase
	e.phase, e.holder, e.until, e.count = share.Held, t.w.Holder, never, e.count+1
	e.isDirty, t.l.isDirty = true, true
	t.l.tally(e, 1)
	t.credit, t.w.Records, t.w.HasSome = t.credit-1, t.w.Records-1, true
	i, count := len(t.ranges)-1, t.l.deliveryCount(e)
	if i >= 0 && t.ranges[i].Last+1 == e.offset && t.ranges[i].Count == count {
		t.ranges[i].Last++
		return
	}
	t.ranges = append(t.ranges, Range{e.offset, e.offset, count})
}

// eachUnsent calls f for what Take has locked and the holder still has.
func (l *Ledger) eachUnsent(h Holder, ranges []Range, f func(e *entry)) {
	for _, r := range ranges {
		for rest := l.from(r.First); len(rest) > 0 && rest[0].offset <= r.Last; rest = rest[1:] {
			if e := &rest[0]; e.phase == share.Held && e.holder == h && e.until == never {
				f(e)
			}
		}
	}
}

// Send starts the locks of what Take has returned: the member is answered now. However long it has
// taken to store them, it has all of its time.
func (l *Ledger) Send(h Holder, ranges []Range, at Moment) {
	l.eachUnsent(h, ranges, func(e *entry) {
		l.renew(e, at)
		e.sentAt = at.Running
		if l.counts.Delivered++; l.deliveryCount(e) > 1 {
			l.counts.Redelivered++
		}
	})
}

func (l *Ledger) renew(e *entry, at Moment) {
	e.until = int64(at.Running + l.rules.Lock)
	l.lockEnd = min(l.lockEnd, e.until)
}

// RenewSince starts the locks again that a holder has got at a running time or later, and says
// whether there were any.
func (l *Ledger) RenewSince(h Holder, since time.Duration, at Moment) (hasRenewed bool) {
	for i := 0; i < len(l.entries) && l.rules.CanRenew; i++ {
		if e := &l.entries[i]; e.isWith(h) && e.sentAt >= since {
			l.renew(e, at)
			hasRenewed = true
		}
	}
	return hasRenewed
}

// Unsend takes back what Take has returned: the member never hears of it, so it does not count.
func (l *Ledger) Unsend(h Holder, ranges []Range) { l.eachUnsent(h, ranges, l.unsend) }

func (l *Ledger) unsend(e *entry) {
	if !mutant.On(mutant.ShareUnsentCounts) {
		e.count--
	}
	l.move(e, e.before, 0, 0)
}
