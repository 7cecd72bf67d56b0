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

var histories = flag.Int("share.histories", 150, "how many random histories TestHistories plays")

// TestHistories: members fetch, acknowledge, dawdle and vanish while messages are lost or come late,
// leaders change without knowing it, and nodes and the coordinator crash. Workers also stop in order, or
// all leave; retention deletes records, and a partition is added. The books know only what
// members, the coordinator's door and the dead-letter topic have seen. A seed says what is done, but
// not how goroutines meet.
func TestHistories(t *testing.T) {
	seen := map[string]int{}
	played := coordinatortest.Histories(t, *histories, func(t *testing.T, seed uint64) {
		rng := rand.New(rand.NewPCG(seed, 0))
		s := defaults()
		s.Lock, s.DeliveryLimit, s.LocksMax = 5*time.Second, int16(2+rng.IntN(4)), 10+rng.IntN(60)
		s.Buries, s.ReadsCommitted = rng.IntN(4) > 0, rng.IntN(2) == 0
		if rng.IntN(4) > 0 {
			s.Backoff = ledger.Backoff{FirstMs: 2000, MaxMs: 12_000, Factor: 3, Jitter: float64(rng.IntN(2))}
		}
		inWorld(t, s, func(w *world) { newHistory(w, rng, seen).play() })
	})
	t.Logf("%d histories: %v", played, seen)
	for _, what := range []string{
		"accepted", "redelivered", "rejected", "exhausted", "refused", "timed out", "leader changes", "deleted",
		"orderly stops", "added partitions", "periods without workers",
	} {
		if played >= 100 && seen[what] == 0 {
			t.Errorf("no history has %s", what)
		}
	}
}

// record is one in the books.
type record struct {
	isWanted  bool  // by the group: neither a marker, nor aborted, nor compacted away
	isDeleted bool  // by retention
	count     int16 // as its last delivery said
	// attempt is the least and the most that the number of that attempt can be: a count of 2 may stand for 1.
	attempt [2]int16
	era     int // of its last delivery

	holder *member // nil once it is known to have given the record up or lost it
	// Progress of the holder may have renewed the lock, up to renewedTo.
	lockEnd, renewedTo time.Time
	isSure             bool // nothing has happened that could have taken the lock unseen

	// It comes again between these two. The first is kept across leaders only if it isFirm.
	notBefore, notAfter time.Time
	isFirm              bool

	mayBeAccepted, mayBeRejected bool // since its last delivery
	mayBeSpared                  bool // its last delivery may not count as an attempt
	isOver, isAccepted           bool // as a member or its letter has said
	deliveries, letters          int
}

// book is that of a partition. An era is the time from one granted claim to the next.
type book struct {
	records     []*record
	era, claims int // the latter are all that have reached the coordinator
	epoch       batch.LeaderEpoch
	eraOf       map[*node]int
}

type history struct {
	*world
	rng     *rand.Rand
	seen    map[string]int
	books   [2]*book
	members []*member
	hands   map[*member]map[delivery]bool // what each one thinks that it has
	story   []string
}

func newHistory(w *world, rng *rand.Rand, seen map[string]int) *history {
	h := &history{world: w, rng: rng, seen: seen, hands: map[*member]map[delivery]bool{}}
	for i := range h.books {
		h.books[i] = &book{eraOf: map[*node]int{}}
	}
	for i := range 6 {
		m := w.member(fmt.Sprint("member ", i), w.nodes[i%2])
		h.members, h.hands[m] = append(h.members, m), map[delivery]bool{}
	}
	w.onExchange, w.onLetter = h.exchanging, h.lettered
	return h
}

func (h *history) tell(format string, args ...any) {
	h.story = append(h.story, fmt.Sprintf("%v ", time.Since(h.clock.began))+fmt.Sprintf(format, args...))
}

func (h *history) fail(d delivery, format string, args ...any) {
	h.t.Helper()
	h.t.Fatalf("%s\npartition %d, offset %d: %s\n%+v\n%+v", strings.Join(h.story[max(len(h.story)-150, 0):], "\n"),
		d.part, d.offset, fmt.Sprintf(format, args...), *h.of(d), h.settings)
}

func (h *history) of(d delivery) *record { return h.books[d.part].records[d.offset] }

func (r *record) isHeld() bool { return r.holder != nil && time.Now().Before(r.lockEnd) }

func (h *history) play() {
	faults := h.rng.IntN(12) // in a hundred steps
	h.partitions = 1 + h.rng.Int32N(2)
	h.call(h.members[0], ask{limits: exactly(1)}, true) // The group begins.
	for range 250 {
		m := h.members[h.rng.IntN(len(h.members))]
		switch n := h.rng.IntN(100); {
		case n < faults:
			h.fault(m)
		case n < 20:
			h.produce(h.somePartition())
		case n < 23:
			h.operate(m)
		case n < 60 && !m.isCalling:
			h.call(m, h.ask(m), false)
		case n < 62 && !m.isCalling:
			h.probe(m)
		case n < 70:
			h.wait(time.Duration(1+h.rng.IntN(3000)) * time.Millisecond)
		case n < 85 && len(h.network) > 0:
			h.deliver(h.rng.IntN(len(h.network)))
		default:
			for i := 0; i < len(h.network); i++ { // What was given up on stays, to come late.
				if h.network[i].answer != nil {
					h.deliver(i)
					i = -1
				}
			}
		}
		h.checkAccounts()
	}
	h.finish()
}

func (h *history) produce(p *partition) {
	n, b, isWanted := 1+h.rng.IntN(25), h.books[p.key.Index], true
	first, kind := p.end, h.rng.IntN(6)
	if kind < 2 {
		p.transact(n, kind == 0)
		isWanted = kind == 0 || !h.settings.ReadsCommitted
	} else {
		p.produce(n)
	}
	for offset := first; offset < p.end; offset++ {
		b.records = append(b.records, &record{isWanted: isWanted && offset < first+batch.Offset(n), era: 1})
	}
	if gone := first + batch.Offset(h.rng.IntN(n)); kind == 2 {
		p.compact(gone)
		b.records[gone].isWanted = false
	}
	h.settle()
}

func (h *history) fault(m *member) {
	p, n := h.parts[h.rng.IntN(2)], h.nodes[h.rng.IntN(2)]
	switch kind := h.rng.IntN(12); {
	case kind < 2:
		h.tell("%s is gone", m.id)
		h.lose(m)
		m.disconnect()
	case kind < 4:
		h.tell("%s leads partition %d", n.name, p.key.Index)
		h.seen["leader changes"]++
		h.doubt(p.key.Index)
		if old := p.leader; h.rng.IntN(2) == 0 {
			old.leads[p.key.Index] = 0
		}
		h.lead(p, n)
	case kind == 4:
		h.crash(n)
	case kind == 5:
		h.tell("the coordinator crashes")
		if h.crashCoordinator(h.rng); h.rng.IntN(2) == 0 {
			h.crash(n)
		}
	case kind == 6:
		h.log.Hold()
	case kind == 7:
		h.log.Free()
		h.settle()
	case len(h.network) > 0:
		i := h.rng.IntN(len(h.network))
		if h.giveUp(i); kind == 8 {
			h.network = slices.Delete(h.network, i, i+1)
		} else if kind == 9 {
			h.deliver(i)
		}
	}
}

func (h *history) crash(n *node) {
	h.tell("%s crashes", n.name)
	h.doubt(0)
	h.doubt(1)
	n.crash()
	for _, m := range h.members {
		if m.n == n {
			m.disconnect()
		}
	}
}

// doubt says that the locks of a partition may be gone.
func (h *history) doubt(part int32) {
	h.books[part].claims++
	for _, r := range h.books[part].records {
		r.isSure = false
	}
}

// lose says that a member's session ends. Its records come again at once, or after their backoff.
func (h *history) lose(m *member) {
	for d := range h.hands[m] {
		r := h.of(d)
		r.mayBeSpared = r.mayBeSpared || d.count == r.count
		if _, most := h.backoff(r.count); r.holder == m && time.Now().Before(r.renewedTo) {
			if r.holder, r.notBefore = nil, (time.Time{}); r.count+1 >= h.settings.DeliveryLimit {
				most = max(most, h.settings.Lock)
			}
			if r.isSure || r.notAfter.Before(time.Now().Add(most)) {
				r.notAfter = time.Now().Add(most)
			}
		}
	}
	clear(h.hands[m])
}

func (h *history) exchanging(n *node, q *share.Exchange) func(share.Answer) {
	for _, c := range q.Claims {
		h.doubt(c.Partition.Index)
	}
	return func(a share.Answer) {
		for i, c := range q.Claims {
			b := h.books[c.Partition.Index]
			if a.Claims[i].Verdict != share.Granted {
				continue
			}
			if h.tell("%s has claimed %+v", n.name, c); c.LeaderEpoch < b.epoch {
				h.t.Fatalf("epoch %d is granted after %d", c.LeaderEpoch, b.epoch)
			}
			b.era, b.epoch = b.era+1, c.LeaderEpoch
			b.eraOf[n] = b.era
			for _, r := range b.records {
				if r.holder = nil; !r.isFirm {
					r.notBefore = time.Time{}
				}
			}
		}
	}
}

// ask makes a request up: of what the member has, and at times of what another one has.
func (h *history) ask(m *member) (a ask) {
	if m.epoch == 0 || h.rng.IntN(3) > 0 {
		a.limits = dispatch.Limits{
			Records: 1 + h.rng.IntN(30), IsExact: h.rng.IntN(2) == 0, MaxBytes: 100 << h.rng.IntN(8),
		}
	}
	if a.closes = m.epoch > 0 && a.limits.Records == 0 && h.rng.IntN(10) == 0; m.epoch == 0 {
		return a
	}
	types := []ledger.AckType{ledger.Accept, ledger.Accept, ledger.Release, ledger.Release, ledger.Renew}
	from, isCareful := m, h.rng.IntN(5) > 0
	if h.rng.IntN(15) == 0 {
		from = h.members[h.rng.IntN(len(h.members))]
	}
	for i, b := range h.books {
		for offset, r := range b.records {
			d := delivery{int32(i), batch.Offset(offset), r.count}
			if !h.hands[from][d] || h.rng.IntN(4) == 0 || isCareful && !(r.isHeld() && r.holder == from) {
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

// backoff returns the least and the most that a record waits after so many deliveries.
func (h *history) backoff(count int16) (least, most time.Duration) {
	b := h.settings.Backoff
	ms := min(float64(b.FirstMs)*math.Pow(b.Factor, float64(count-1)), float64(b.MaxMs))
	return time.Duration(ms) * time.Millisecond, time.Duration(ms*(1+b.Jitter)+2) * time.Millisecond
}

func (h *history) lockFor(r *record, m *member) {
	least, _ := h.backoff(r.attempt[0])
	_, most := h.backoff(r.count)
	r.holder, r.lockEnd, r.isFirm = m, time.Now().Add(h.settings.Lock), false
	r.renewedTo, r.notBefore, r.notAfter = r.lockEnd, r.lockEnd.Add(least), r.lockEnd.Add(most)
}

// mayRenew books that an acknowledgement may renew all locks of a member.
func (h *history) mayRenew(m *member) {
	for d := range h.hands[m] {
		if r := h.of(d); time.Now().Before(r.renewedTo) && (r.holder == m || r.holder == nil) {
			_, most := h.backoff(r.count)
			r.renewedTo = time.Now().Add(h.settings.Lock)
			r.notAfter = r.renewedTo.Add(most)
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

// call sends a request, and books it and its answer. It says how many records have come, if it waits.
func (h *history) call(m *member, a ask, waits bool) (delivered [2]int) {
	h.tell("%s asks %+v", m.id, a)
	if len(a.acks[0])+len(a.acks[1]) > 0 {
		h.mayRenew(m)
	}
	var eras, claims [2]int
	var confirm [2]func(err error)
	for i, b := range h.books {
		eras[i], claims[i], confirm[i] = b.eraOf[m.n], b.claims, h.acknowledge(m, i, a.acks[i], a.closes)
		if eras[i] != b.era {
			eras[i] = -1 // Another node has claimed it since.
		}
	}
	if a.closes {
		h.lose(m)
	}
	then := func(r result) {
		h.tell("%s hears %+v", m.id, r)
		for i := 0; i < len(confirm) && r.err == nil; i++ {
			confirm[i](r.ackErrs[i])
		}
		for _, d := range r.deliveries {
			delivered[d.part]++
			h.delivered(m, d, eras[d.part], claims[d.part])
		}
		if a.limits.IsExact && len(r.deliveries) > a.limits.Records {
			h.fail(r.deliveries[0], "%d records have come for %d", len(r.deliveries), a.limits.Records)
		}
	}
	if waits {
		then(m.do(a))
	} else {
		m.begin(a, then)
	}
	return delivered
}

// acknowledge books what a member says of a partition, and returns who books the answer.
func (h *history) acknowledge(m *member, part int, acks []ledger.Ack, closes bool) func(err error) {
	mustCount, mustFail, began := true, false, time.Now()
	eachAck(part, acks, func(d delivery, _ ledger.AckType) {
		r := h.of(d)
		mustCount = mustCount && r.isHeld() && r.holder == m && r.isSure
		mustFail = mustFail || r.isHeld() && r.holder != m && r.isSure && r.holder.n == m.n
	})
	deliveries := map[delivery]int{}
	eachAck(part, acks, func(d delivery, t ledger.AckType) {
		r := h.of(d)
		_, most := h.backoff(h.settings.DeliveryLimit)
		if closes {
			most = max(most, h.settings.Lock)
		}
		switch deliveries[d] = r.deliveries; {
		case mustFail:
		case t == ledger.Renew && mustCount:
			h.lockFor(r, m)
		case t == ledger.Renew:
			// It may count or not, so the books do not know when the lock ends.
			if r.notAfter = began.Add(h.settings.Lock + most); r.holder == m {
				r.isSure, r.notBefore = false, time.Time{}
			}
		default:
			r.mayBeAccepted = r.mayBeAccepted || t == ledger.Accept
			r.mayBeRejected = r.mayBeRejected || t == ledger.Reject
			if r.notAfter.Before(began.Add(most)) {
				r.notAfter = began.Add(most)
			}
			if r.holder == m && began.Before(r.renewedTo) {
				r.holder, r.notBefore = nil, time.Time{}
			}
		}
	})
	return func(err error) {
		eachAck(part, acks, func(d delivery, t ledger.AckType) {
			r, isRefused := h.of(d), errors.Is(err, ledger.ErrNotHeld) || errors.Is(err, ledger.ErrInvalidAck)
			switch least, _ := h.backoff(r.attempt[0]); {
			case mustCount && isRefused, mustFail && err == nil:
				h.fail(d, "the acknowledgement of %s has come to %v", m.id, err)
			case isRefused:
				h.seen["refused"]++
			case errors.Is(err, dispatch.ErrNotStored):
				h.seen["timed out"]++
			case err != nil:
			case t == ledger.Accept || t == ledger.Reject:
				if mustCount && (r.isAccepted || t == ledger.Accept && r.letters > 0) {
					h.fail(d, "it ends a second time")
				}
				r.isOver, r.isAccepted = true, r.isAccepted || mustCount && t == ledger.Accept
			case t == ledger.Release && mustCount && !closes && r.deliveries == deliveries[d]:
				r.notBefore, r.isFirm = began.Add(least), true
			}
		})
	}
}

// delivered books a record of the answer to a request that began in an era of the member's node.
func (h *history) delivered(m *member, d delivery, era, claims int) {
	b, r := h.books[d.part], h.of(d)
	h.hands[m][d] = true
	least, most := r.attempt[0]+1, min(r.attempt[1]+1, h.settings.DeliveryLimit)
	if !r.isFirm && (r.mayBeSpared || r.era != era) {
		least = max(r.attempt[0], 1)
	}
	switch {
	case !r.isWanted:
		h.fail(d, "it is no record for this group")
	case era < 0:
		h.fail(d, "%s hands it out, though another node had claimed the partition", m.n.name)
	case era != b.era:
		return // It was locked in time, and the answer was slow.
	case r.isOver:
		h.fail(d, "it comes again after its end")
	case r.isHeld():
		h.fail(d, "%s gets it while %s holds it", m.id, r.holder.id)
	case time.Now().Before(r.notBefore):
		h.fail(d, "it comes %v early", time.Until(r.notBefore))
	case d.count < max(least, min(r.count+1, 2)), d.count > max(most, 2), d.count > most && r.era == era:
		// A leader that went may have stored a first delivery whose response it has not sent.
		h.fail(d, "its count is %d in era %d", d.count, era)
	}
	if d.count > 1 {
		h.seen["redelivered"]++
	}
	r.mayBeAccepted, r.mayBeRejected = false, false
	r.mayBeSpared = (r.era != era || r.mayBeSpared) && d.count == h.settings.DeliveryLimit
	if r.attempt = [2]int16{d.count, min(d.count, most)}; d.count == 2 {
		r.attempt[0] = least
	}
	r.deliveries++
	r.count, r.era, r.isSure = d.count, era, claims == b.claims && m.n == h.parts[d.part].leader
	if h.lockFor(r, m); b.held(nil) > h.settings.LocksMax {
		h.fail(d, "%d records are held", b.held(nil))
	}
}

// held counts the locks of a member, or of all.
func (b *book) held(m *member) (n int) {
	for _, r := range b.records {
		if r.isHeld() && (m == nil || r.holder == m) {
			n++
		}
	}
	return n
}

func (h *history) lettered(l letter) {
	d := delivery{l.Partition, l.Offset, l.Count}
	h.tell("a letter: %+v", l)
	r := h.of(d)
	isDue := l.Message == deadletter.Rejected && r.mayBeRejected ||
		l.Message == deadletter.Exhausted && r.attempt[1] == h.settings.DeliveryLimit
	if r.letters++; !isDue || r.letters > 1 || r.isAccepted || l.Count < r.attempt[0] || l.Count > r.attempt[1] ||
		l.value != valueOf(d.offset) && !r.isDeleted {
		h.fail(d, "it has the letter %+v", l)
	}
	r.isOver = true
}

// heal ends all faults of network and disk, and lets them be got over.
func (h *history) heal() {
	h.log.Free()
	h.pass(500 * time.Millisecond)
}

// probe: in good times, a member that has nothing is given something if there is anything to do.
func (h *history) probe(m *member) {
	h.heal()
	h.pass(h.settings.Lock) // Of locks that the books have lost sight of, none is left.
	var got [2]int
	began := time.Now()
	for range 4 { // It may have to open a session, find its tenure over, and claim.
		for i, n := range h.call(m, ask{limits: dispatch.Limits{Records: 1000, MaxBytes: 1 << 20}}, true) {
			got[i] += n
		}
	}
	if got != [2]int{} {
		return
	}
	for i, b := range h.books {
		for offset, r := range b.records {
			if h.parts[i].leader == m.n && b.held(nil) == 0 && r.isWanted && !r.isOver && !r.mayBeAccepted &&
				!r.isDeleted && !r.mayBeRejected && r.count < h.settings.DeliveryLimit && r.notAfter.Before(began) {
				h.fail(delivery{part: int32(i), offset: batch.Offset(offset)}, "%s does not get it", m.id)
			}
		}
	}
}

// finish has all accepted that is left, and then wants every record accounted for.
func (h *history) finish() {
	h.heal()
	for _, m := range h.members {
		h.lose(m)
		m.disconnect()
	}
	for idle := 0; idle < 8; idle++ {
		for _, m := range h.members[:2] {
			a := ask{limits: dispatch.Limits{Records: 100, MaxBytes: 1 << 20}, acks: h.acksOfAll(m, ledger.Accept)}
			if h.call(m, a, true) != [2]int{} {
				idle = 0
			}
		}
		if idle > 0 {
			h.pass(6 * time.Second)
		}
	}
	h.checkAccounts()
	logged := h.loggedDrops()
	for i, b := range h.books {
		for offset, r := range b.records {
			d := delivery{part: int32(i), offset: batch.Offset(offset)}
			h.account(d, r, logged[d])
		}
		if s := h.state(h.parts[i]); s.Len() > 0 || s.Next != h.parts[i].end {
			h.t.Fatalf("partition %d ends at %d, and its state is %+v", i, h.parts[i].end, s)
		}
	}
}

func (h *history) account(d delivery, r *record, isLogged bool) {
	switch {
	case !r.isWanted:
	case r.letters == 0 && r.mayBeAccepted:
		h.seen["accepted"]++
	case r.letters == 0 && !isLogged:
		h.fail(d, "it is gone, and the log does not say so")
	case r.letters == 0 && r.isDeleted:
		h.seen["deleted"]++
	case r.letters == 0 && h.settings.Buries:
		h.fail(d, "it is neither accepted nor has a letter")
	case r.mayBeRejected:
		h.seen["rejected"]++
	case r.count == h.settings.DeliveryLimit:
		h.seen["exhausted"]++
	default:
		h.fail(d, "it is lost")
	}
}
