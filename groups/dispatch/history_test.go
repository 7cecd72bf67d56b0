package dispatch_test

import (
	"errors"
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/coordinatortest"
	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

var histories = flag.Int("share.histories", 150, "number of random histories that TestHistories runs")

// TestHistories checks random histories against a model. Members fetch, acknowledge, stall and
// disconnect. Messages are lost or delayed, leaders are deposed without noticing, and brokers and
// the coordinator crash. Workers also shut down cleanly or all leave, retention deletes records,
// and a partition is added.
//
// The model observes only the members, the coordinator's RPCs and the dead-letter topic. The seed
// determines the operations, but not the scheduling of goroutines.
func TestHistories(t *testing.T) {
	seen := map[string]int{}
	played := coordinatortest.Histories(t, *histories, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 0))
		s := defaults()
		s.Lock, s.DeliveryLimit, s.LocksMax = 5*time.Second, int16(2+rng.IntN(4)), 10+rng.IntN(60)
		s.WritesDeadLetters, s.ReadsCommitted = rng.IntN(4) > 0, rng.IntN(2) == 0
		if rng.IntN(4) > 0 {
			s.Backoff = ledger.Backoff{FirstMs: 2000, MaxMs: 12_000, Factor: 3, Jitter: float64(rng.IntN(2))}
		}
		more := rand.New(rand.NewPCG(seed, 2))
		s.Keys.IsFair, s.IsExact = more.IntN(3) == 0, more.IntN(3) == 0
		withHarness(t, s, func(w *harness) { newHistory(w, rng, seen).play() })
	})
	t.Logf("%d histories: %v", played, seen)
	for _, what := range []string{
		"accepted", "redelivered", "rejected", "exhausted", "refused", "timed out", "leader changes", "deleted",
		"orderly stops", "added partitions", "periods without workers", "history: completed", "history: dead",
		"history: dropped", "history: lock_expired", "history: worker_lost", "history: released",
	} {
		if played >= 100 && seen[what] == 0 {
			t.Errorf("no history has %s", what)
		}
	}
}

// record is the model of one record.
type record struct {
	isDeliverable bool  // not a marker, aborted or removed by compaction
	isDeleted     bool  // by retention
	count         int16 // delivery count of the last delivery
	// attempt bounds the attempt number of the last delivery. A delivery count of 2 may stand for
	// attempt 1.
	attempt [2]int16
	era     int // era of the last delivery; see partitionModel

	owner *member // nil once the member is known to have released or lost the record
	// The owner's progress may have extended the lock from lockEnd up to renewedTo.
	lockEnd, renewedTo time.Time
	isLockCertain      bool // no event can have ended the lock unobserved

	// The record becomes available again between these times. notBefore survives a leader change only
	// if isBackoffStored is set.
	notBefore, notAfter time.Time
	isBackoffStored     bool

	mayBeAccepted, mayBeRejected bool // since its last delivery
	mayBeSpared                  bool // its last delivery may not count as an attempt
	isFinished, isAccepted       bool // confirmed by a response or a dead letter
	deliveries, letters          int

	hasID bool
	acks  []*sentAck
}

// partitionModel is the model of one partition. An era is the time from one granted claim to the
// next.
type partitionModel struct {
	records     []*record
	era, claims int // claims also counts claims that were not granted
	epoch       batch.LeaderEpoch
	eraOf       map[*node]int
}

type history struct {
	*harness
	rng          *rand.Rand
	seen         map[string]int
	models       [2]*partitionModel
	members      []*member
	believedHeld map[*member]map[delivery]bool // the records that each member believes it holds
	trace        []string
	reasons      int
}

func newHistory(w *harness, rng *rand.Rand, seen map[string]int) *history {
	h := &history{harness: w, rng: rng, seen: seen, believedHeld: map[*member]map[delivery]bool{}}
	for i := range h.models {
		h.models[i] = &partitionModel{eraOf: map[*node]int{}}
	}
	for i := range 6 {
		m := w.member(fmt.Sprint("member ", i), w.nodes[i%2])
		h.members, h.believedHeld[m] = append(h.members, m), map[delivery]bool{}
	}
	w.onExchange, w.onLetter = h.exchanging, h.checkDeadLetter
	return h
}

func (h *history) tracef(format string, args ...any) {
	h.trace = append(h.trace, fmt.Sprintf("%v ", time.Since(h.clock.began))+fmt.Sprintf(format, args...))
}

func (h *history) fail(d delivery, format string, args ...any) {
	h.t.Helper()
	h.t.Fatalf("%s\npartition %d, offset %d: %s\n%+v\n%+v", strings.Join(h.trace[max(len(h.trace)-150, 0):], "\n"),
		d.part, d.offset, fmt.Sprintf(format, args...), *h.of(d), h.settings)
}

func (h *history) of(d delivery) *record { return h.models[d.part].records[d.offset] }

func (r *record) isHeld() bool { return r.owner != nil && time.Now().Before(r.lockEnd) }

func (h *history) play() {
	faults := h.rng.IntN(12) // percentage of steps
	h.partitions = 1 + h.rng.Int32N(2)
	h.call(h.members[0], request{limits: exactly(1)}, true) // Initialize the group's state.
	for step := range 250 {
		m := h.members[h.rng.IntN(len(h.members))]
		switch n := h.rng.IntN(100); {
		case n < faults:
			h.fault(m)
		case n < 20:
			h.produce(h.somePartition())
		case n < 23:
			h.operate(m)
		case n < 60 && !m.isCalling:
			h.call(m, h.randomRequest(m), false)
		case n < 62 && !m.isCalling:
			h.probe(m)
		case n < 70:
			h.wait(time.Duration(1+h.rng.IntN(3000)) * time.Millisecond)
		case n < 85 && len(h.network) > 0:
			h.deliver(h.rng.IntN(len(h.network)))
		default:
			for i := 0; i < len(h.network); i++ { // Timed-out messages stay in the network and arrive late.
				if h.network[i].response != nil {
					h.deliver(i)
					i = -1
				}
			}
		}
		h.checkAccounts()
		h.markWritten()
		if step%50 == 49 {
			h.checkJobHistories()
		}
	}
	h.finish()
}

func (h *history) produce(p *partition) {
	n, b, isDeliverable := 1+h.rng.IntN(25), h.models[p.key.Index], true
	first, kind := p.end, h.rng.IntN(6)
	if kind < 2 {
		p.transact(n, kind == 0)
		isDeliverable = kind == 0 || !h.settings.ReadsCommitted
	} else if kind > 3 {
		p.deliverNamed(n)
	} else {
		p.produce(n)
	}
	for offset := first; offset < p.end; offset++ {
		isJob := isDeliverable && offset < first+batch.Offset(n)
		b.records = append(b.records, &record{isDeliverable: isJob, era: 1, hasID: kind > 3})
	}
	if removed := first + batch.Offset(h.rng.IntN(n)); kind == 2 {
		p.compact(removed)
		b.records[removed].isDeliverable = false
	}
	h.waitIdle()
}

func (h *history) fault(m *member) {
	p, n := h.parts[h.rng.IntN(2)], h.nodes[h.rng.IntN(2)]
	switch kind := h.rng.IntN(12); {
	case kind < 2:
		h.tracef("%s is gone", m.id)
		h.endSession(m)
		m.disconnect()
	case kind < 4:
		h.tracef("%s leads partition %d", n.name, p.key.Index)
		h.seen["leader changes"]++
		h.markUncertain(p.key.Index)
		if old := p.leader; h.rng.IntN(2) == 0 {
			old.leads[p.key.Index] = 0
		}
		h.lead(p, n)
	case kind == 4:
		h.crash(n)
	case kind == 5:
		h.tracef("the coordinator crashes")
		h.crashCoordinator(h.rng)
		if h.rng.IntN(2) == 0 {
			h.crash(n)
		}
	case kind == 6:
		h.log.Hold()
	case kind == 7:
		h.log.Heal()
		h.waitIdle()
	case len(h.network) > 0:
		i := h.rng.IntN(len(h.network))
		h.timeOut(i)
		if kind == 8 {
			h.network = slices.Delete(h.network, i, i+1)
		} else if kind == 9 {
			h.deliver(i)
		}
	}
}

func (h *history) crash(n *node) {
	h.tracef("%s crashes", n.name)
	h.markUncertain(0)
	h.markUncertain(1)
	n.crash()
	for _, m := range h.members {
		if m.n == n {
			m.disconnect()
		}
	}
}

// markUncertain records that the locks of a partition may have ended.
func (h *history) markUncertain(part int32) {
	h.models[part].claims++
	for _, r := range h.models[part].records {
		r.isLockCertain = false
	}
}

// endSession records the end of a member's session. Its records become available at once or after
// their backoff.
func (h *history) endSession(m *member) {
	for d := range h.believedHeld[m] {
		r := h.of(d)
		r.mayBeSpared = r.mayBeSpared || d.count == r.count
		if r.owner != m && r.owner != nil || !time.Now().Before(r.renewedTo) {
			continue
		}
		_, hi := h.backoff(r.count)
		if r.count+1 >= h.settings.DeliveryLimit {
			hi = max(hi, h.settings.Lock) + h.settings.Lock
		}
		if r.owner == m && r.isLockCertain || r.notAfter.Before(time.Now().Add(hi)) {
			r.notAfter = time.Now().Add(hi)
		}
		if r.owner == m {
			r.owner, r.notBefore = nil, time.Time{}
		}
	}
	clear(h.believedHeld[m])
}

func (h *history) exchanging(n *node, q *share.Exchange) func(share.ExchangeResponse) {
	for _, c := range q.Claims {
		h.markUncertain(c.Partition.Index)
	}
	return func(a share.ExchangeResponse) {
		for i, c := range q.Claims {
			b := h.models[c.Partition.Index]
			if a.Claims[i].Verdict != share.Granted {
				continue
			}
			h.tracef("%s has claimed %+v", n.name, c)
			if c.LeaderEpoch < b.epoch {
				h.t.Fatalf("epoch %d is granted after %d", c.LeaderEpoch, b.epoch)
			}
			b.era, b.epoch = b.era+1, c.LeaderEpoch
			b.eraOf[n] = b.era
			for _, r := range b.records {
				r.owner = nil
				if !r.isBackoffStored {
					r.notBefore = time.Time{}
				}
			}
		}
	}
}

// randomRequest generates a request that acknowledges the member's records, or occasionally another
// member's.
func (h *history) randomRequest(m *member) (a request) {
	if m.epoch == 0 || h.rng.IntN(3) > 0 {
		a.limits = dispatch.Limits{
			Records: 1 + h.rng.IntN(30), IsExact: h.rng.IntN(2) == 0, MaxBytes: 100 << h.rng.IntN(8),
		}
	}
	a.closes = m.epoch > 0 && a.limits.Records == 0 && h.rng.IntN(10) == 0
	if m.epoch == 0 {
		return a
	}
	types := []ledger.AckType{ledger.Accept, ledger.Accept, ledger.Release, ledger.Release, ledger.Renew}
	from, isCareful := m, h.rng.IntN(5) > 0
	if h.rng.IntN(15) == 0 {
		from = h.members[h.rng.IntN(len(h.members))]
	}
	for i, b := range h.models {
		for offset, r := range b.records {
			d := delivery{int32(i), batch.Offset(offset), r.count}
			if !h.believedHeld[from][d] || h.rng.IntN(4) == 0 || isCareful && !(r.isHeld() && r.owner == from) {
				continue
			}
			t := types[h.rng.IntN(len(types))]
			if h.rng.IntN(12) == 0 {
				t = ledger.Reject
			}
			if last := len(a.acks[i]) - 1; last >= 0 && a.acks[i][last].Last+1 == d.offset {
				a.acks[i][last].Last, a.acks[i][last].Types = d.offset, append(a.acks[i][last].Types, t)
			} else {
				a.acks[i] = append(a.acks[i], ledger.Ack{First: d.offset, Last: d.offset, Types: []ledger.AckType{t}})
			}
		}
	}
	return a
}

// backoff returns the minimum and maximum retry delay after count deliveries.
func (h *history) backoff(count int16) (lo, hi time.Duration) {
	b := h.settings.Backoff
	ms := min(float64(b.FirstMs)*math.Pow(b.Factor, float64(count-1)), float64(b.MaxMs))
	return time.Duration(ms) * time.Millisecond, time.Duration(ms*(1+b.Jitter)+2) * time.Millisecond
}

func (h *history) lockFor(r *record, m *member) {
	lo, _ := h.backoff(r.attempt[0])
	_, hi := h.backoff(r.count)
	r.owner, r.lockEnd, r.isBackoffStored = m, time.Now().Add(h.settings.Lock), false
	r.renewedTo, r.notBefore, r.notAfter = r.lockEnd, r.lockEnd.Add(lo), r.lockEnd.Add(hi)
}

// mayRenew records that an acknowledgement may renew all locks of a member.
func (h *history) mayRenew(m *member) {
	for d := range h.believedHeld[m] {
		if r := h.of(d); time.Now().Before(r.renewedTo) && (r.owner == m || r.owner == nil) {
			_, hi := h.backoff(r.count)
			r.renewedTo = time.Now().Add(h.settings.Lock)
			r.notAfter = r.renewedTo.Add(hi)
		}
	}
}

func eachAck(part int, acks []ledger.Ack, f func(d delivery, t ledger.AckType)) {
	for _, a := range acks {
		for i, t := range a.Types {
			f(delivery{part: int32(part), offset: a.First + batch.Offset(i)}, t)
		}
	}
}

// call sends a request and applies it and its response to the model. If waits is set, it returns
// the number of records delivered from each partition.
func (h *history) call(m *member, a request, waits bool) (delivered [2]int) {
	h.tracef("%s sends %+v", m.id, a)
	if len(a.acks[0])+len(a.acks[1]) > 0 {
		h.mayRenew(m)
	}
	var eras, claims [2]int
	var confirm [2]func(err error)
	for i, b := range h.models {
		eras[i], claims[i], confirm[i] = b.eraOf[m.n], b.claims, h.acknowledge(m, i, a.acks[i], a.closes)
		if eras[i] != b.era {
			eras[i] = -1 // Another broker has since claimed the partition.
		}
	}
	if a.closes {
		h.endSession(m)
	}
	then := func(r result) {
		h.tracef("%s receives %+v", m.id, r)
		for i := 0; i < len(confirm) && r.err == nil; i++ {
			confirm[i](r.ackErrs[i])
		}
		for _, d := range r.deliveries {
			delivered[d.part]++
			h.delivered(m, d, eras[d.part], claims[d.part])
		}
		if (a.limits.IsExact || h.settings.IsExact) && len(r.deliveries) > a.limits.Records {
			h.fail(r.deliveries[0], "got %d records with a limit of %d", len(r.deliveries), a.limits.Records)
		}
	}
	if waits {
		then(m.do(a))
	} else {
		m.begin(a, then)
	}
	return delivered
}

// acknowledge applies a member's acknowledgements for one partition to the model. The returned
// function checks and applies the response.
func (h *history) acknowledge(m *member, part int, acks []ledger.Ack, closes bool) func(err error) {
	mustCount, mustFail, began := true, false, time.Now()
	eachAck(part, acks, func(d delivery, _ ledger.AckType) {
		r := h.of(d)
		mustCount = mustCount && r.isHeld() && r.owner == m && r.isLockCertain
		mustFail = mustFail || r.isHeld() && r.owner != m && r.isLockCertain && r.owner.n == m.n
	})
	h.explain(acks)
	deliveries, confirmEvents := map[delivery]int{}, h.expectEvents(m, part, acks, mustCount && !closes)
	eachAck(part, acks, func(d delivery, t ledger.AckType) {
		r := h.of(d)
		_, hi := h.backoff(h.settings.DeliveryLimit)
		if closes {
			hi = max(hi, h.settings.Lock) + h.settings.Lock
		}
		deliveries[d] = r.deliveries
		switch {
		case mustFail:
		case t == ledger.Renew && mustCount:
			h.lockFor(r, m)
		case t == ledger.Renew:
			// The renewal may or may not succeed, so the model does not know when the lock expires.
			r.notAfter = began.Add(h.settings.Lock + hi)
			if r.owner == m {
				r.isLockCertain, r.notBefore = false, time.Time{}
			}
		default:
			r.mayBeAccepted = r.mayBeAccepted || t == ledger.Accept
			r.mayBeRejected = r.mayBeRejected || t == ledger.Reject
			if r.notAfter.Before(began.Add(hi)) {
				r.notAfter = began.Add(hi)
			}
			if r.owner == m && began.Before(r.renewedTo) {
				r.owner, r.notBefore = nil, time.Time{}
			}
		}
	})
	return func(err error) {
		confirmEvents(err)
		eachAck(part, acks, func(d delivery, t ledger.AckType) {
			r, isRefused := h.of(d), errors.Is(err, ledger.ErrNotHeld) || errors.Is(err, ledger.ErrInvalidAck)
			switch lo, _ := h.backoff(r.attempt[0]); {
			case mustCount && isRefused, mustFail && err == nil:
				h.fail(d, "the acknowledgement of %s returned %v", m.id, err)
			case isRefused:
				h.seen["refused"]++
			case errors.Is(err, dispatch.ErrNotStored):
				h.seen["timed out"]++
			case err != nil:
			case t == ledger.Accept || t == ledger.Reject:
				if mustCount && (r.isAccepted || t == ledger.Accept && r.letters > 0) {
					h.fail(d, "the record was finished twice")
				}
				r.isFinished, r.isAccepted = true, r.isAccepted || mustCount && t == ledger.Accept
			case t == ledger.Release && mustCount && !closes && r.deliveries == deliveries[d]:
				r.notBefore, r.isBackoffStored = began.Add(lo), true
			}
		})
	}
}

// delivered checks a delivered record and applies it to the model. era and claims are the values at
// the start of the request.
func (h *history) delivered(m *member, d delivery, era, claims int) {
	b, r := h.models[d.part], h.of(d)
	h.believedHeld[m][d] = true
	lo, hi := r.attempt[0]+1, min(r.attempt[1]+1, h.settings.DeliveryLimit)
	if !r.isBackoffStored && (r.mayBeSpared || r.era != era) {
		lo = max(r.attempt[0], 1)
	}
	switch {
	case !r.isDeliverable:
		h.fail(d, "the record must not be delivered to this group")
	case era < 0:
		h.fail(d, "%s delivered the record after another broker had claimed the partition", m.n.name)
	case era != b.era:
		return // The record was acquired before the new claim, and the response was delayed.
	case r.isFinished:
		h.fail(d, "a finished record was redelivered")
	case r.isHeld():
		h.fail(d, "%s gets it while %s holds it", m.id, r.owner.id)
	case time.Now().Before(r.notBefore):
		h.fail(d, "the record was redelivered %v early", time.Until(r.notBefore))
	case d.count < max(lo, min(r.count+1, 2)), d.count > max(hi, 2), d.count > hi && r.era == era:
		// A previous leader may have stored a first delivery without sending the response.
		h.fail(d, "its count is %d in era %d", d.count, era)
	}
	if d.count > 1 {
		h.seen["redelivered"]++
	}
	r.mayBeAccepted, r.mayBeRejected = false, false
	r.mayBeSpared = (r.era != era || r.mayBeSpared) && d.count == h.settings.DeliveryLimit
	r.attempt = [2]int16{d.count, min(d.count, hi)}
	if d.count == 2 {
		r.attempt[0] = lo
	}
	r.deliveries++
	r.count, r.era, r.isLockCertain = d.count, era, claims == b.claims && m.n == h.parts[d.part].leader
	h.lockFor(r, m)
	if b.held(nil) > h.settings.LocksMax {
		h.fail(d, "%d records are held", b.held(nil))
	}
}

// held counts the locks of m, or of all members if m is nil.
func (b *partitionModel) held(m *member) (n int) {
	for _, r := range b.records {
		if r.isHeld() && (m == nil || r.owner == m) {
			n++
		}
	}
	return n
}

func (h *history) checkDeadLetter(l letter) {
	d := delivery{l.Partition, l.Offset, l.Count}
	h.tracef("dead letter: %+v", l)
	r := h.of(d)
	isDue := l.Message == deadletter.Rejected && r.mayBeRejected ||
		l.Message == deadletter.Exhausted && r.attempt[1] == h.settings.DeliveryLimit
	r.letters++
	if !isDue || r.letters > 1 || r.isAccepted || l.Count < r.attempt[0] || l.Count > r.attempt[1] ||
		l.value != valueOf(d.offset) && !r.isDeleted {
		h.fail(d, "unexpected dead letter %+v", l)
	}
	r.isFinished = true
}

// heal ends all network and disk faults and allows time for recovery.
func (h *history) heal() {
	h.log.Heal()
	h.advance(500 * time.Millisecond)
}

// probe checks liveness: without faults, an idle member must receive a record if any is available.
func (h *history) probe(m *member) {
	h.heal()
	h.advance(h.settings.Lock) // Let the locks that the model no longer tracks expire.
	var got [2]int
	began := time.Now()
	for range 4 { // It may take several fetches to open a session, detect a stale token and claim again.
		for i, n := range h.call(m, request{limits: dispatch.Limits{Records: 1000, MaxBytes: 1 << 20}}, true) {
			got[i] += n
		}
	}
	if got != [2]int{} {
		return
	}
	for i, b := range h.models {
		for offset, r := range b.records {
			if h.parts[i].leader == m.n && b.held(nil) == 0 && r.isDeliverable && !r.isFinished && !r.mayBeAccepted &&
				!r.isDeleted && !r.mayBeRejected && r.count < h.settings.DeliveryLimit && r.notAfter.Before(began) {
				h.fail(delivery{part: int32(i), offset: batch.Offset(offset)}, "%s does not get it", m.id)
			}
		}
	}
}

// finish accepts all remaining records and checks that every record is accounted for.
func (h *history) finish() {
	h.heal()
	for _, m := range h.members {
		h.endSession(m)
		m.disconnect()
	}
	for idle := 0; idle < 8; idle++ {
		for _, m := range h.members[:2] {
			a := request{limits: dispatch.Limits{Records: 100, MaxBytes: 1 << 20}, acks: h.acksOfAll(m, ledger.Accept)}
			if h.call(m, a, true) != [2]int{} {
				idle = 0
			}
		}
		if idle > 0 {
			h.advance(6 * time.Second)
		}
	}
	h.checkAccounts()
	h.checkJobHistories()
	for _, p := range h.parts[:h.partitions] {
		h.checkOutcomes(p, 1)
	}
	logged := h.loggedDrops()
	for i, b := range h.models {
		for offset, r := range b.records {
			d := delivery{part: int32(i), offset: batch.Offset(offset)}
			h.account(d, r, logged[d])
		}
		if s := h.state(h.parts[i]); s.Len() > 0 || s.Next != h.parts[i].end {
			h.t.Fatalf("partition %d ends at %d, and its state is %+v", i, h.parts[i].end, s)
		}
	}
}
