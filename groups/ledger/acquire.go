package ledger

import (
	"cmp"
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
)

// Demand describes the records that a fetch still wants. Acquire updates it.
type Demand struct {
	Owner Owner
	// Sharers is the number of members that fetch the partition. Each may hold an equal share of the
	// partition's record locks.
	Sharers int
	// Records is the number of records still wanted. Unless IsExact is set, the fetch may exceed it to
	// complete a batch.
	Records int
	IsExact bool
	// MinCredit is the smallest credit that is worth a read. A member's credit is the number of
	// records that it may still lock. A member with less receives nothing, unless three quarters of
	// its share are free.
	MinCredit int
	// Polls is the number of polls among which the response is divided. 0 counts as 1. IsIndependent
	// means that each record succeeds or fails by itself.
	Polls         int
	IsIndependent bool
	// HasSome means that the response already contains records, from any partition. IsOnePerPoll means
	// that each of them needs a poll of its own. See isolation.go.
	HasSome, IsOnePerPoll bool
	// HasSuspect means that the response's only record is a suspect.
	HasSuspect bool
	// From is the end offset of this partition's batches in the response so far. Offsets in a response
	// must ascend, so a record that becomes ready below From is left for the next fetch.
	From batch.Offset
	// NoNew allows only redeliveries, as when there is no memory to track more records.
	NoNew bool
	// NoFinal excludes the records that need a poll of their own, as when other brokers may add to it.
	NoFinal bool
	// Permits, if HasPermits is set, is a strict limit for the next call of Available or Acquire.
	Permits    int
	HasPermits bool
}

// credit returns how many more records the member may acquire.
func (l *Ledger) credit(w *Demand) int {
	fairShare := max(l.rules.LocksMax/max(w.Sharers, 1), 1)
	free := fairShare - l.held[w.Owner]
	if free < min(w.MinCredit, fairShare*3/4) {
		return 0
	}
	if w.HasPermits {
		free = min(free, w.Permits)
	}
	return min(free, l.rules.LocksMax-l.locks)
}

// capacity returns how many more records may be delivered for the first time.
func (l *Ledger) capacity(w *Demand) int {
	if w.NoNew || l.lanes != nil || l.IsBackedUp() || l.index.needsKeys && !l.index.isComplete() {
		return 0
	}
	return l.room()
}

// HasReady reports whether a partition that is readable up to end has a record for a member that
// has not reached its limits. A short wait for a scan or for the next Change does not matter.
func (l *Ledger) HasReady(w *Demand, end batch.Offset) bool {
	mayHaveTurns := l.lanes != nil && (l.lanes.inRing > 0 || l.NeedsScan() && l.Len() > l.locks)
	return l.ready > 0 || mayHaveTurns || l.next < end && !w.NoNew && l.room() > 0
}

// HasRetries reports whether a tracked record is ready, or waits only for the turn of its key.
func (l *Ledger) HasRetries() bool { return l.ready > 0 || l.hasTurns() }

// Availability describes the records that a member could acquire now.
type Availability struct {
	// From is the first available offset, and Contiguous is the number of consecutive available
	// records from there.
	From       batch.Offset
	Contiguous int
	// Records is an upper bound on the available records, or 0 if there are none. AtLimit means that
	// the member could not acquire more than that anyway.
	Records int
	AtLimit bool
	// CanAcquireNew means that the member could acquire undelivered records, which start at Next.
	CanAcquireNew bool
	Next          batch.Offset
	// NeedsDeal means that Records is a guess, and that none can be acquired before a Deal.
	NeedsDeal bool
	// IsFinal means that the record at From needs a poll of its own.
	IsFinal bool
}

// Available returns the records that w could acquire from a partition that is readable up to end.
func (l *Ledger) Available(w *Demand, end batch.Offset) Availability {
	s, limit := Availability{From: l.next, Next: l.next}, min(w.Records, l.credit(w))
	if limit <= 0 {
		return s
	}
	if l.lanes != nil && l.ready == 0 {
		return l.undealt(w, end, limit)
	}
	s.CanAcquireNew = l.capacity(w) > 0
	s.Contiguous = int(max(min(end-l.next, batch.Offset(min(limit, l.capacity(w)))), 0))
	s.Records = s.Contiguous
	for i := 0; l.ready > 0 && i < len(l.entries) && l.entries[i].offset < end; i++ {
		e := &l.entries[i]
		if !e.isReady() {
			continue
		}
		mayJoin := l.mayJoin(e, w)
		if !mayJoin && (e.isSuspect() || w.From == 0) {
			// If other records could pass a partition's first ready one, final attempts would pile up.
			return Availability{}
		}
		if !mayJoin || e.offset < w.From {
			continue
		}
		narrowed := *w
		l.narrow(e, &narrowed)
		limit, s.IsFinal = min(limit, narrowed.Records), l.needsOwnPoll(e, w)
		s.From, s.Contiguous, s.Records = e.offset, 1, min(s.Records+l.ready, limit)
		for rest := l.entries[i:]; s.Contiguous < min(limit, len(rest)) && rest[s.Contiguous].isReady() &&
			rest[s.Contiguous].offset == e.offset+batch.Offset(s.Contiguous); {
			s.Contiguous++
		}
		break
	}
	s.AtLimit = s.Records == limit
	return s
}

// Offer is the result of a log read: the candidates from which Acquire picks the records to lock.
// Runs lists all records in [From, End) that can be delivered to this group.
type Offer struct {
	From, End batch.Offset
	Runs      []Run
	// Tags describes some of those records, in offset order. It has the details that Inspection asks
	// for.
	Tags       []Tag
	Inspection Inspection
	// TagsEnd, if not 0, is the offset from which Tags is incomplete. An offer for Acquire may also
	// lack the keys and schedule IDs of the records that the ledger already tracks.
	TagsEnd batch.Offset
}

// Run is a range of consecutive records within one batch.
type Run struct {
	First, Last batch.Offset
	EndsBatch   bool
	IsAnonymous bool // none of the records has a schedule ID
}

// Range is a range of acquired records that have the same delivery count.
type Range struct {
	First, Last batch.Offset
	Count       int16
}

// acquisition holds the state of one call of Acquire.
type acquisition struct {
	l       *Ledger
	w       *Demand
	credit  int
	ranges  []Range
	tags    tagCursor
	tagsEnd batch.Offset
	at      Moment
	run     Run
}

// Acquire locks records of an offer for a member, appends them to ranges, and subtracts them from
// w. The caller must then call either Send, which starts the lock timeouts, or Rollback.
func (l *Ledger) Acquire(ranges []Range, w *Demand, o Offer, at Moment) []Range {
	if invariant.Enabled {
		defer l.checkInvariants()
		defer l.checkShare(w, l.held[w.Owner])
	}
	if o.Inspection != l.Inspection() {
		return ranges // The rules have changed during the read.
	}
	t := acquisition{l: l, w: w, credit: l.credit(w), ranges: ranges, tags: o.Tags, at: at}
	t.tagsEnd = cmp.Or(o.TagsEnd, never)
	from := o.From
	l.sampleAge(at)
	if l.lanes != nil {
		l.lanes.now = max(l.lanes.now, at.Running)
	}
	l.dropExpired(o.Tags, at)
	l.dropTrackedVoid(o.Tags, at)
	for _, run := range o.Runs {
		l.skip(from, run.First, at)
		from, t.run = max(from, run.First), run
		if !t.acquireRetries(from, run.Last) || !t.acquireNew(run.Last) ||
			run.EndsBatch && w.Records <= 0 {
			return t.ranges
		}
		from = max(from, run.Last+1)
	}
	l.skip(from, o.End, at)
	return t.ranges
}

// skip handles a range [from, end) without deliverable records. Records in it that were waiting for
// a retry have been removed by compaction, and are dropped.
func (l *Ledger) skip(from, end batch.Offset, at Moment) {
	if from >= end {
		return
	}
	for rest := l.from(from); len(rest) > 0 && rest[0].offset < end; rest = rest[1:] {
		if rest[0].phase.AwaitsRetry() {
			l.drop(&rest[0], share.DropCompaction, at)
		}
	}
	if end > l.next {
		for span := range l.unreadIn(l.next, end) {
			l.totals.Skipped += span.Len()
		}
		l.advance(end)
	}
}

// acquireRetries acquires the records in [first, last] that are ready for redelivery. It reports
// whether the acquisition may continue.
func (t *acquisition) acquireRetries(first, last batch.Offset) bool {
	for rest := t.l.from(first); len(rest) > 0 && rest[0].offset <= last; rest = rest[1:] {
		e := &rest[0]
		if !e.isReady() {
			continue
		}
		tag := t.tags.at(e.offset)
		if tag.isExpired(t.at) {
			t.l.drop(e, share.DropExpired, t.at)
			continue
		}
		if tag != nil && tag.Series != 0 {
			t.l.index.addRun(tag) // The run may finish before a scan has reached it.
			t.l.findDuplicates(tag)
		}
		if !t.canAcquire() || e.isSuspect() && t.w.HasSome {
			return false
		}
		if t.l.mayJoin(e, t.w) {
			t.l.narrow(e, t.w)
			t.l.updateCounts(e, -1)
			t.lock(e, tag)
		}
	}
	return true
}

// acquireNew acquires the undelivered records up to last. It reports whether the acquisition may
// continue.
func (t *acquisition) acquireNew(last batch.Offset) bool {
	l := t.l
	for capacity := l.capacity(t.w); l.next <= last; capacity-- {
		if capacity <= 0 || !t.canAcquire() || l.next >= t.tagsEnd {
			return false
		}
		offset, tag := l.next, t.tags.at(l.next)
		phase, ok := l.admit(tag, t.at)
		if !ok {
			return false
		}
		if phase == share.Done {
			continue
		}
		l.entries = append(l.entries, entry{offset: offset, phase: phase, isDirty: true})
		if phase == share.Blocked {
			l.blocked++
		} else {
			t.lock(&l.entries[len(l.entries)-1], tag)
		}
	}
	return true
}

func (t *acquisition) canAcquire() bool { return t.credit > 0 && (t.w.Records > 0 || !t.w.IsExact) }

// lock acquires one record. The entry must not be included in the per-phase counters yet.
func (t *acquisition) lock(e *entry, tag *Tag) {
	e.prevPhase, e.ending = e.phase, endOrphaned
	if tag != nil && tag.Deadline > 0 {
		t.l.deadlines[e.offset] = min(tag.Deadline, never-1)
	}
	e.isExclusive = t.l.rules.LimitsConcurrency || tag != nil && (tag.Key != 0 || tag.isInSeries()) ||
		t.l.rules.OrdersByKey && t.l.index.mayHoldKey(e.offset) ||
		t.l.rules.IsUnique && t.l.index.holdings[e.offset].series != 0
	if t.l.lanes != nil && t.l.lanes.begin(e.offset) {
		e.isExclusive = true
	}
	e.phase, e.owner, e.until, e.count = share.Acquired, t.w.Owner, never, e.count+1
	e.isDirty, t.l.isDirty, e.isAnonymous = true, true, t.run.IsAnonymous
	t.l.updateCounts(e, 1)
	t.credit, t.w.Records, t.w.HasSome = t.credit-1, t.w.Records-1, true
	i, count := len(t.ranges)-1, t.l.deliveryCount(e)
	if i >= 0 && t.ranges[i].Last+1 == e.offset && t.ranges[i].Count == count {
		t.ranges[i].Last++
		return
	}
	t.ranges = append(t.ranges, Range{e.offset, e.offset, count})
}

// eachUnsent calls f for each record in ranges that h has acquired and that has not been sent yet.
func (l *Ledger) eachUnsent(h Owner, ranges []Range, f func(e *entry)) {
	for _, r := range ranges {
		for rest := l.from(r.First); len(rest) > 0 && rest[0].offset <= r.Last; rest = rest[1:] {
			if e := &rest[0]; e.phase == share.Acquired && e.owner == h && e.until == never {
				f(e)
			}
		}
	}
}

// Send starts the lock timeouts of the ranges that Acquire returned. It is called just before the
// response is sent, so the member gets the full lock duration however long it took to store the
// acquisition.
func (l *Ledger) Send(h Owner, ranges []Range, at Moment) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	l.eachUnsent(h, ranges, func(e *entry) {
		l.renew(e, at)
		e.sentAt = at.Running
		l.counts.Delivered++
		if l.deliveryCount(e) > 1 {
			l.counts.Redelivered++
		}
	})
}

func (l *Ledger) renew(e *entry, at Moment) {
	e.until, e.isInherited = int64(at.Running+l.rules.Lock), false
	l.lockEnd = min(l.lockEnd, e.until)
}

// RenewSince renews the locks of the records delivered to h at or after since, a monotonic time. It
// reports whether there were any.
func (l *Ledger) RenewSince(h Owner, since time.Duration, at Moment) (hasRenewed bool) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	for i := 0; i < len(l.entries) && l.rules.CanRenew; i++ {
		if e := &l.entries[i]; e.isHeldBy(h) && e.sentAt >= since {
			isInherited := e.isInherited // Work on other records does not show that h has got this one.
			l.renew(e, at)
			e.isInherited, hasRenewed = isInherited, true
		}
	}
	return hasRenewed
}

// Rollback undoes Acquire for records that will not be sent. The acquisition does not count as an
// attempt.
func (l *Ledger) Rollback(h Owner, ranges []Range) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	l.eachUnsent(h, ranges, l.rollback)
}

func (l *Ledger) rollback(e *entry) {
	if l.lanes != nil && e.until == never {
		l.lanes.refund(e.offset)
	}
	e.count--
	l.move(e, e.prevPhase, 0)
}
