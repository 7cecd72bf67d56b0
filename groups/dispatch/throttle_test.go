package dispatch_test

import (
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/flow"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// crew is a set of workers that each fetch from one broker, work for jobTime, and accept.
type crew struct {
	records int
	jobTime time.Duration

	started       [2]int // by partition
	running, peak int
	isStopped     bool
}

// staff gives each broker one partition with a large backlog, and starts the workers at both.
func (w *harness) staff(c *crew, workers int) {
	w.nodes[0].leads[1] = 0
	w.lead(w.parts[1], w.nodes[1])
	for _, p := range w.parts {
		for range 200 {
			p.produce(100)
		}
	}
	for i := range workers {
		c.work(w.member(fmt.Sprint("member ", i), w.nodes[i%2]), request{})
	}
}

func (c *crew) work(m *member, a request) {
	a.limits, a.wait = exactly(c.records), 500*time.Millisecond
	m.begin(a, func(r result) {
		var next request
		for _, d := range r.deliveries {
			if d.count != 1 {
				m.w.t.Errorf("%+v has lost an attempt", d)
			}
			c.started[d.part]++
			next.acks[d.part] = append(next.acks[d.part], ackRequest(ledger.Accept, d.offset, d.offset).acks[0]...)
		}
		c.running += len(r.deliveries)
		c.peak = max(c.peak, c.running)
		m.w.clock.AfterFunc(time.Millisecond+c.jobTime*time.Duration(min(len(r.deliveries), 1)), func() {
			m.w.events <- func() {
				c.running -= len(r.deliveries)
				if !c.isStopped {
					c.work(m, next)
				}
			}
		})
	})
}

// measure returns the jobs that each partition starts in ten seconds. The coordinator crashes halfway.
func (c *crew) measure(w *harness) (started [2]float64) {
	w.advance(time.Second)
	before := c.started
	w.advance(5 * time.Second)
	w.crashCoordinator(rand.New(rand.NewPCG(1, 1)))
	w.advance(5 * time.Second)
	for i := range started {
		started[i] = float64(c.started[i] - before[i])
	}
	c.isStopped = true
	w.advance(2 * time.Second)
	return started
}

func isNear(got, want, fraction float64) bool { return math.Abs(got-want) <= want*fraction }

// isStarved reports whether a broker has started less than a tenth of the jobs.
func isStarved(started [2]float64) bool {
	return min(started[0], started[1]) < (started[0]+started[1])/10
}

// middleIfShort returns all cases, or only the middle one with -short.
func middleIfShort[T any](cases []T) []T {
	if testenv.Short() {
		return []T{cases[len(cases)/2]}
	}
	return cases
}

func TestRateLimitIsUsedAndShared(t *testing.T) {
	for _, rate := range middleIfShort([]float64{4, 100, 1500}) {
		withHarness(t, defaults(), func(w *harness) {
			w.policy.Rate = rate
			c := &crew{records: 20, jobTime: 5 * time.Millisecond}
			w.staff(c, 4)
			if got := c.measure(w); !isNear(got[0]+got[1], 10*rate, 0.05) || isStarved(got) {
				t.Errorf("at %v/s the brokers have started %v jobs in 10 s", rate, got)
			}
		})
	}
}

// The coordinator restarts more often than a job may start, and once before the first job.
func TestNewCoordinatorsKeepASlowRate(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		w.policy.Rate = 1.0 / 60
		m, rng := w.joined(1)[0], rand.New(rand.NewPCG(1, 1))
		w.parts[0].produce(10)
		var rounds []int
		for round := range 11 {
			w.crashCoordinator(rng)
			for range m.do(request{limits: exactly(1), wait: time.Second}).deliveries {
				rounds = append(rounds, round)
			}
			w.advance(13 * time.Second)
		}
		if got := fmt.Sprint(rounds); got != "[0 5 10]" {
			t.Errorf("with a round every 13 or 14 s, jobs have started in the rounds %s", got)
		}
	})
}

func TestConcurrencyLimitIsUsedAndShared(t *testing.T) {
	for _, limit := range middleIfShort([]int{1, 3, 10}) {
		s := defaults()
		s.LimitsConcurrency = true
		withHarness(t, s, func(w *harness) {
			w.policy.Concurrency = limit
			c := &crew{records: 20, jobTime: 200 * time.Millisecond}
			w.staff(c, 6)
			got := c.measure(w)
			if c.peak != limit || !isNear(got[0]+got[1], 50*float64(limit), 0.2) || isStarved(got) {
				t.Errorf("with limit %d the brokers have started %v jobs, and %d at once", limit, got, c.peak)
			}
		})
	}
}

func TestWeightsHoldAcrossBrokers(t *testing.T) {
	cases := []struct {
		records int
		limits  flow.Limits
	}{{1, flow.Limits{}}, {10, flow.Limits{}}, {10, flow.Limits{Rate: 100}}}
	for _, c := range middleIfShort(cases) {
		withHarness(t, defaults(), func(w *harness) {
			w.prioritize(3, 1)
			w.policy.Limits = c.limits
			workers := &crew{records: c.records, jobTime: 20 * time.Millisecond}
			w.staff(workers, 4)
			if got := workers.measure(w); !isNear(got[0], 3*got[1], 0.1) || got[0] < 650 {
				t.Errorf("%+v: the topics have started %v jobs", c, got)
			}
		})
	}
}

func TestPrioritiesAtOneBroker(t *testing.T) {
	for weights, want := range map[[2]int]string{{0, 0}: "[40 0] [10 0] [0 40]", {3, 1}: "[30 10] [20 10] [0 40]"} {
		withHarness(t, defaults(), func(w *harness) {
			w.prioritize(weights[0], weights[1])
			m := w.joined(1)[0]
			w.parts[1].produce(100)
			w.parts[0].produce(50)
			var got []any
			for range 3 {
				var n [2]int
				for _, d := range m.do(request{limits: exactly(40)}).deliveries {
					n[d.part]++
				}
				got = append(got, n)
			}
			if text := fmt.Sprintf("%v %v %v", got...); text != want {
				t.Errorf("weights %v give %s, want %s", weights, text, want)
			}
		})
	}
}

// A topic must not wait for another one whose jobs some members cannot take.
func TestPriorityIgnoresATopicThatAMemberLacks(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		w.prioritize(0, 0)
		w.nodes[0].leads[1] = 0
		w.lead(w.parts[1], w.nodes[1])
		urgent, bulk := w.member("urgent", w.nodes[0]), w.member("bulk", w.nodes[1])
		for _, m := range []*member{urgent, bulk} {
			m.do(request{limits: exactly(1)})
		}
		w.parts[0].produce(5)
		w.parts[1].produce(5)
		for _, want := range []int{0, 1} {
			w.advance(300 * time.Millisecond)
			if got := bulk.do(request{limits: exactly(1)}).deliveries; len(got) != want {
				t.Fatalf("the second topic delivers %v, want %d jobs", got, want)
			}
			w.coordinator.ShareHeartbeat(groupID, share.HeartbeatRequest{MemberID: "m", TopicNames: []string{"other"}},
				func(share.HeartbeatResponse) {})
		}
	})
}

func TestLiftingALimitWakesAFetch(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		w.policy.Rate = 0.001
		m := w.joined(1)[0]
		w.parts[0].produce(3)
		first, _ := m.park(exactly(5))
		w.advance(time.Second)
		m.want(*first, "0-0:1")
		rest, _ := m.park(exactly(5))
		w.advance(10 * time.Second)
		m.want(*rest, "")
		w.policy.Rate = 0
		w.advance(time.Second)
		m.want(*rest, "1-2:1")
	})
}

// The jobs of a partition that has no leader stop counting once their locks must have ended.
func TestOfflinePartitionFreesItsSlots(t *testing.T) {
	s := defaults()
	s.LimitsConcurrency = true
	withHarness(t, s, func(w *harness) {
		w.policy.Concurrency = 1
		m := w.joined(2)
		w.parts[1].produce(1)
		if got := m[0].do(request{limits: exactly(1), parks: true}).deliveries; len(got) != 1 {
			t.Fatalf("got %v", got)
		}
		w.nodes[0].leads[1] = 0
		w.parts[0].produce(1)
		began := time.Now()
		for len(m[1].do(request{limits: exactly(1), wait: time.Second}).deliveries) == 0 {
			if time.Since(began) > 3*s.Lock {
				t.Fatal("the slot was never freed")
			}
		}
		if took := time.Since(began); took < s.Lock {
			t.Errorf("the slot was freed after %v", took)
		}
	})
}

// A broker without a recent advice tries one job. The coordinator must stop that job, even if its first
// response is lost.
func TestTheCoordinatorRefusesAStartWithoutAPermit(t *testing.T) {
	for _, limits := range []flow.Limits{{Rate: 0.001}, {Concurrency: 1}} {
		for _, losesResponse := range []bool{false, true} {
			withHarness(t, defaults(), func(w *harness) {
				w.policy.Limits = limits
				m := w.joined(2)
				w.parts[0].produce(2)
				m[0].want(m[0].do(request{limits: exactly(1), parks: true}), "0-0:1")
				w.advance(2 * time.Second)
				var got *result
				m[1].begin(request{limits: exactly(1)}, func(r result) { got = &r })
				if losesResponse {
					w.timeOut(0)
				}
				w.advance(time.Second)
				m[1].want(*got, "")
				w.policy.Limits = flow.Limits{}
				m[1].fetch(1, "1-1:1")
			})
		}
	}
}

// With a maximum wait of 0, each fetch has returned before its permit arrives.
func TestAFetchThatDoesNotWaitGetsJobsUnderALimit(t *testing.T) {
	for _, limits := range []flow.Limits{{Rate: 100}, {Concurrency: 100}} {
		withHarness(t, defaults(), func(w *harness) {
			w.policy.Limits = limits
			m, jobs := w.joined(1)[0], 0
			w.parts[0].produce(100)
			for range 20 {
				w.advance(500 * time.Millisecond)
				jobs += len(m.do(request{limits: exactly(1)}).deliveries)
			}
			if jobs < 10 {
				t.Errorf("%+v: 20 fetches have got %d jobs", limits, jobs)
			}
		})
	}
}

func TestAMemberGetsTheSlotsThatOthersDoNotAskFor(t *testing.T) {
	for asked, want := range map[int]string{1: "0-6:1", 100: "0-2:1"} {
		withHarness(t, defaults(), func(w *harness) {
			w.policy.Concurrency = 10
			m := w.joined(4)
			for _, other := range m[1:] {
				other.fetch(asked, "")
			}
			w.parts[0].produce(20)
			m[0].want(m[0].do(request{limits: exactly(10), parks: true}), want)
		})
	}
}
