package dispatch_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/coordinatortest"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// TestOnlyBadJobsDie runs random histories of workers that fail every poll with a bad job in it.
// Members, HTTP workers and clients that merge the responses of both brokers share two partitions,
// while jobs arrive and leaders move or crash.
func TestOnlyBadJobsDie(t *testing.T) {
	coordinatortest.Histories(t, *histories, func(t *testing.T, seed uint64) {
		rng, s := rand.New(rand.NewPCG(seed, 0)), defaults()
		s.Lock, s.DeliveryLimit, s.WritesDeadLetters = 5*time.Second, int16(2+rng.IntN(4)), true
		s.OrdersByKey, s.Keys.IsFair = rng.IntN(3) == 0, rng.IntN(3) == 0
		if rng.IntN(2) == 0 {
			s.Backoff = ledger.Backoff{FirstMs: 1000, MaxMs: 4000, Factor: 2, Jitter: float64(rng.IntN(2))}
		}
		withHarness(t, s, func(w *harness) { (&batchWorkers{harness: w, rng: rng}).play() })
	})
}

// jobFate is what has happened to a job.
type jobFate struct {
	isBad            bool
	accepts, letters int
}

func (f jobFate) isRight() bool {
	return f == jobFate{isBad: true, letters: 1} || f == jobFate{accepts: 1}
}

func TestWrongFatesAreNoticed(t *testing.T) {
	for _, f := range []jobFate{
		{}, {letters: 1}, {accepts: 2}, {accepts: 1, letters: 1}, {isBad: true}, {isBad: true, letters: 2},
	} {
		if f.isRight() {
			t.Errorf("%+v passes", f)
		}
	}
}

type batchWorkers struct {
	*harness
	rng     *rand.Rand
	jobs    [2][]jobFate
	mergers []*merger
}

func (b *batchWorkers) play() {
	const batches, stepsMax = 6, 5000
	members := []*member{b.member("a", b.nodes[0]), b.member("b", b.nodes[1])}
	b.mergers = []*merger{b.merger("c"), b.merger("d")}
	if b.rng.IntN(2) == 0 {
		b.move(b.parts[1], b.nodes[1])
	}
	onlyMerges := b.rng.IntN(2) == 0
	b.onLetter = func(l letter) { b.jobs[l.Partition][l.Offset].letters++ }
	isOpen := func(p *partition) bool { return b.state(p).Start() < p.end }
	for step, sent := 0, 0; step < stepsMax && (sent < batches || slices.ContainsFunc(b.parts[:], isOpen)); step++ {
		switch p, m, n := b.parts[b.rng.IntN(2)], members[b.rng.IntN(2)], b.rng.IntN(100); {
		case n < 2:
			b.pollAll()
			b.move(p, m.n)
		case n < 4: // The leader crashes during a delivery.
			b.pollAll()
			m.do(request{limits: exactly(20)})
			m.n.crash()
			m.disconnect()
			b.advance(time.Second) // The other broker repeats its reservations during the restart.
		case n < 10:
			b.pollAll()
			b.advance(time.Second)
		case n < 20:
			b.advance(time.Duration(b.rng.IntN(50)) * time.Millisecond)
		case n < 40 && sent < batches:
			b.produce(p)
			sent++
		case onlyMerges || n >= 80:
			b.workAsMerger(b.mergers[b.rng.IntN(2)])
		case n < 65:
			b.workAsMember(m)
		default:
			b.workOverHTTP(m.n)
		}
	}
	b.pollAll()
	for part, jobs := range b.jobs {
		for offset, f := range jobs {
			if !f.isRight() {
				b.t.Fatalf("partition %d, offset %d: %+v with %+v", part, offset, f, b.settings)
			}
		}
	}
}

func (b *batchWorkers) produce(p *partition) {
	keys := make([]byte, 1+b.rng.IntN(12))
	for i := range keys {
		keys[i] = "-abcdef"[b.rng.IntN(7)]
		b.jobs[p.key.Index] = append(b.jobs[p.key.Index], jobFate{isBad: b.rng.IntN(8) == 0})
	}
	p.deliver(keyed(string(keys))...)
	b.waitIdle()
}

// work returns the acknowledgement for all jobs of a poll.
func (b *batchWorkers) work(poll []delivery) ledger.AckType {
	if slices.ContainsFunc(poll, func(d delivery) bool { return b.jobs[d.part][d.offset].isBad }) {
		return ledger.Release
	}
	for _, d := range poll {
		b.jobs[d.part][d.offset].accepts++
	}
	return ledger.Accept
}

func (b *batchWorkers) workAsMember(m *member) {
	limits := dispatch.Limits{Records: 1 + b.rng.IntN(60), IsExact: b.rng.IntN(2) == 0, MaxBytes: 1 << 20}
	poll := m.do(request{limits: limits}).deliveries
	a, types := request{}, []ledger.AckType{b.work(poll)}
	if types[0] == ledger.Release && b.rng.IntN(10) == 0 { // The worker hangs instead.
		b.pollAll()
		b.advance(b.settings.Lock)
		return
	}
	for _, d := range poll {
		a.acks[d.part] = append(a.acks[d.part], ledger.Ack{First: d.offset, Last: d.offset, Types: types})
	}
	m.do(a)
}

// workAsMerger takes one step of the client or its worker.
func (b *batchWorkers) workAsMerger(m *merger) {
	switch n := b.rng.IntN(8); {
	case n < 4:
		m.fetch(n%2, 1+b.rng.IntN(60))
	case n < 6:
		b.waitIdle()
		if len(b.network) > 0 {
			b.deliver(b.rng.IntN(len(b.network)))
		}
	case n < 7:
		b.pollOnce(m)
	default:
		m.flushAcks()
	}
}

func (b *batchWorkers) pollOnce(m *merger) {
	poll := m.poll()
	m.acknowledge(poll, b.work(poll))
}

// pollAll lets the clients finish all that they hold. A record whose lock ends before that would be
// accepted twice.
func (b *batchWorkers) pollAll() {
	for _, m := range b.mergers {
		m.awaitResponses()
		b.pollOnce(m)
		m.flushAcks()
	}
}

func (b *batchWorkers) workOverHTTP(n *node) {
	polls := make([][]delivery, 1+b.rng.IntN(4))
	got, all := b.leaseFor(n, len(polls), len(polls)*(1+b.rng.IntN(8)))
	for i, d := range all {
		polls[i%len(polls)] = append(polls[i%len(polls)], d)
	}
	for _, poll := range polls {
		t := b.work(poll)
		for _, d := range poll {
			must(0, b.run(func() error {
				_, _, err := n.d.Settle(b.t.Context(), groupID, b.parts[d.part].key,
					[]dispatch.Settlement{{Lease: got.Lease, Offset: d.offset, Type: t}})
				return err
			}))
		}
	}
}

// leaseFor takes records of both partitions for several polls.
func (w *harness) leaseFor(n *node, polls, records int) (got dispatch.Leased, _ []delivery) {
	err := w.run(func() (err error) {
		got, err = n.d.Lease(w.t.Context(), &dispatch.LeaseRequest{
			Group: groupID, Partitions: []share.Partition{w.parts[0].key, w.parts[1].key},
			Records: records, Polls: polls, Bytes: 1 << 20,
		})
		return err
	})
	return got, w.read(got.Outcomes, got.Batches, err).deliveries
}

// The odd offsets below 6 have only their final attempts left.
func TestFinalAttemptsKeepEveryWorkerBusy(t *testing.T) {
	const all = "0-0:1 1-1:2 2-2:1 3-3:2 4-4:1 5-5:2 6-7:1"
	lease := func(m *member, polls, records int, want string, isOnePerPoll bool) {
		got, deliveries := m.w.leaseFor(m.n, polls, records)
		m.want(result{deliveries: deliveries}, want)
		if got.IsOnePerPoll != isOnePerPoll {
			m.w.t.Errorf("IsOnePerPoll is %v for %s", got.IsOnePerPoll, want)
		}
	}
	for name, check := range map[string]func(*member){
		"a Kafka client": func(m *member) {
			m.fetch(9, "0-0:1 2-2:1 4-4:1 6-7:1")
			for _, offset := range []int{1, 3, 5} { // A final attempt does not wait for MinBytes.
				limits := dispatch.Limits{Records: 9, MinBytes: 1 << 20, MaxBytes: 1 << 20}
				m.want(m.do(request{limits: limits, parks: true}), fmt.Sprintf("%d-%d:2", offset, offset))
			}
		},
		"the chronos command": func(m *member) {
			own := m.w.member("own", m.n)
			own.lease = ledger.NewLease(1)
			own.fetch(9, all)
		},
		"polls for one job": func(m *member) { lease(m, 9, 9, all, true) },
		"polls for many jobs": func(m *member) {
			lease(m, 2, 20, "0-0:1 2-2:1 4-4:1 6-7:1", false)
			lease(m, 2, 20, "1-1:2 3-3:2", true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := defaults()
			s.DeliveryLimit = 2
			withHarness(t, s, func(w *harness) {
				m := w.joined(1)[0]
				w.parts[0].produce(8)
				m.fetch(6, "0-5:1")
				for offset := range batch.Offset(6) {
					a := ackRequest(ledger.Release, offset, offset)
					a.acks[0][0].Failure = &ledger.Failure{IsPutOff: offset%2 == 0}
					m.want(m.do(a), "")
				}
				check(m)
			})
		})
	}
}
