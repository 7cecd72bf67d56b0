package dispatch_test

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/batch"
)

// move hands a partition over, and tells the previous leader.
func (w *harness) move(p *partition, n *node) {
	p.leader.leads[p.key.Index] = 0
	w.lead(p, n)
}

// merger is a client like franz-go. It buffers one response of each broker, and a poll takes both.
type merger struct {
	w        *harness
	sessions [2]*member
	buffered [2][]delivery
	acks     [2][2][]delivery // by broker; the accepted and the released records
	polledAt map[delivery]int // the broker of each record of the last poll
}

func (w *harness) merger(id string) *merger {
	return &merger{w: w, sessions: [2]*member{w.member(id, w.nodes[0]), w.member(id, w.nodes[1])}}
}

// fetch sends a fetch with the pending acknowledgements, unless the broker is busy or has a
// buffered response.
func (m *merger) fetch(broker, records int) {
	if len(m.buffered[broker]) == 0 {
		m.send(broker, request{limits: exactly(records), wait: 100 * time.Millisecond})
	}
}

func (m *merger) send(broker int, a request) {
	if m.sessions[broker].isCalling {
		return
	}
	a.acks = m.takeAcks(broker)
	m.sessions[broker].begin(a, func(r result) { m.buffered[broker] = append(m.buffered[broker], r.deliveries...) })
}

func (m *merger) takeAcks(broker int) (acks [2][]ledger.Ack) {
	for i, t := range []ledger.AckType{ledger.Accept, ledger.Release} {
		for _, d := range m.acks[broker][i] {
			acks[d.part] = append(acks[d.part], ledger.Ack{First: d.offset, Last: d.offset, Types: []ledger.AckType{t}})
		}
	}
	for _, some := range acks {
		slices.SortFunc(some, func(a, b ledger.Ack) int { return cmp.Compare(a.First, b.First) })
	}
	m.acks[broker] = [2][]delivery{}
	return acks
}

func (m *merger) poll() (all []delivery) {
	m.polledAt = map[delivery]int{}
	for broker, some := range m.buffered {
		for _, d := range some {
			all, m.polledAt[d] = append(all, d), broker
		}
	}
	m.buffered = [2][]delivery{}
	return all
}

func (m *merger) acknowledge(poll []delivery, t ledger.AckType) {
	for _, d := range poll {
		acks := &m.acks[m.polledAt[d]][t-ledger.Accept]
		*acks = append(*acks, d)
	}
}

func (m *merger) awaitResponses() {
	for m.w.flush(); m.sessions[0].isCalling || m.sessions[1].isCalling; {
		m.w.advance(10 * time.Millisecond)
	}
}

func (m *merger) flushAcks() {
	m.awaitResponses()
	for broker, acks := range m.acks {
		if len(acks[0])+len(acks[1]) > 0 {
			m.send(broker, request{})
		}
	}
	m.awaitResponses()
}

// withFinalAttempts runs a test in which the first broker has final attempts from offset 0 on, and
// the second leads an empty partition. The two members are the sessions of one worker.
func withFinalAttempts(t *testing.T, finals int, test func(w *harness, here, there *member)) {
	t.Helper()
	s := defaults()
	s.DeliveryLimit = 2
	withHarness(t, s, func(w *harness) {
		w.move(w.parts[1], w.nodes[1])
		here, there := w.member("worker", w.nodes[0]), w.member("worker", w.nodes[1])
		here.briefly("")
		there.briefly("")
		w.parts[0].produce(finals)
		here.briefly(fmt.Sprintf("0-%d:1", finals-1))
		here.ack(ledger.Release, 0, batch.Offset(finals-1))
		test(w, here, there)
	})
}

// tryBriefly makes one fetch that may wait for 200 ms.
func (m *member) tryBriefly() (r result) {
	m.begin(request{limits: exactly(100), wait: 200 * time.Millisecond}, func(got result) { r = got })
	for m.w.flush(); m.isCalling; {
		m.w.advance(time.Millisecond)
	}
	return r
}

// briefly fetches for 200 ms, or until it gets records, and expects the given offsets and counts.
func (m *member) briefly(want string) {
	m.w.t.Helper()
	var got []delivery
	for end := time.Now().Add(200 * time.Millisecond); len(got) == 0 && time.Now().Before(end); {
		got = m.tryBriefly().deliveries
	}
	text := ""
	if len(got) > 0 {
		text = fmt.Sprintf("%d-%d:%d", got[0].offset, got[len(got)-1].offset, got[0].count)
	}
	if text != want {
		m.w.t.Fatalf("%s has delivered %q, want %q", m.n.name, text, want)
	}
}

// The worker acknowledges nothing, so only its fetches show what it has polled.
func TestAReservationWaitsForPollsButNotForJobs(t *testing.T) {
	withFinalAttempts(t, 1, func(w *harness, here, there *member) {
		w.parts[1].produce(3)
		there.briefly("0-2:1")
		here.briefly("")
		w.advance(10 * time.Second)
		w.parts[1].produce(3)
		there.briefly("") // The final attempt has waited longer.
		here.briefly("0-0:2")
		w.advance(10 * time.Second)
		there.briefly("")
		here.briefly("")
		there.briefly("3-5:1")
	})
}

func TestAReservationDoesNotHoldUpOtherMembers(t *testing.T) {
	withFinalAttempts(t, 1, func(w *harness, here, _ *member) {
		here.briefly("0-0:2")
		w.parts[1].produce(1)
		w.member("other", w.nodes[1]).briefly("0-0:1")
	})
}

// The client asks its brokers in turn, so the second broker never has a fetch when a reservation
// ends.
func TestABacklogOfFinalAttemptsStarvesNoBroker(t *testing.T) {
	withFinalAttempts(t, 90, func(w *harness, here, there *member) {
		here.briefly("0-0:2")
		w.parts[1].produce(1)
		for round := 0; len(there.tryBriefly().deliveries) == 0; round++ {
			if round == 30 {
				t.Fatal("the second broker delivers nothing")
			}
			here.tryBriefly()
			w.advance(30 * time.Millisecond)
		}
	})
}

func TestAReservationEndsWithItsHolder(t *testing.T) {
	for name, end := range map[string]func(here *member){
		"the session ends": (*member).disconnect,
		"the lock expires": func(here *member) { here.w.advance(here.w.settings.Lock + time.Second) },
		"the broker crashes": func(here *member) {
			here.w.losesReservations = true
			here.n.crash()
			here.w.advance(3 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withFinalAttempts(t, 1, func(w *harness, here, there *member) {
				here.briefly("0-0:2")
				w.parts[1].produce(1)
				there.briefly("")
				end(here)
				there.briefly("0-0:1")
			})
		})
	}
}

func TestASilentBrokerDoesNotStopFinalAttempts(t *testing.T) {
	withFinalAttempts(t, 1, func(w *harness, here, _ *member) {
		w.losesReservations = true
		here.briefly("")
		w.advance(dispatch.ReserveWaitMax)
		here.briefly("0-0:2")
	})
}

func TestAReservationCoversASessionThatOpensLater(t *testing.T) {
	withFinalAttempts(t, 1, func(w *harness, here, there *member) {
		there.do(request{closes: true})
		here.briefly("0-0:2")
		w.parts[1].produce(1)
		there.briefly("")
		here.ack(ledger.Accept, 0, 0)
		here.briefly("")
		there.briefly("0-0:1")
	})
}

// The worker never returns to the first broker, as when it has lost that partition.
func TestAReservationEndsWhenAnotherMemberTakesItsJob(t *testing.T) {
	withFinalAttempts(t, 1, func(w *harness, here, there *member) {
		w.parts[1].produce(1)
		there.briefly("0-0:1")
		here.briefly("")
		w.member("other", w.nodes[0]).briefly("0-0:2")
		w.advance(time.Second)
		w.parts[1].produce(1)
		there.briefly("1-1:1")
	})
}

func TestASilentBrokerDoesNotProlongAReservation(t *testing.T) {
	withFinalAttempts(t, 1, func(w *harness, here, there *member) {
		w.losesVerdicts = true
		here.briefly("")
		w.advance(dispatch.ReserveWaitMax)
		here.briefly("0-0:2")
		here.ack(ledger.Accept, 0, 0)
		w.parts[1].produce(1)
		there.briefly("0-0:1")
	})
}
