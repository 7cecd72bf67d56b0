package dispatch_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/flow"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
)

func withKeys(s dispatch.Settings, r ledger.KeyRules) dispatch.Settings {
	s.Keys = r
	return s
}

// runSingly accepts jobs one at a time, and returns their offsets.
func (m *member) runSingly(jobs int) (offsets []batch.Offset) {
	for range jobs {
		for _, d := range m.do(request{limits: exactly(1), wait: time.Second}).deliveries {
			offsets = append(offsets, d.offset)
			m.ack(ledger.Accept, d.offset, d.offset)
		}
	}
	return offsets
}

func TestKeysTakeTurns(t *testing.T) {
	for _, s := range []dispatch.Settings{defaults(), ordered()} {
		withHarness(t, withKeys(s, ledger.KeyRules{IsFair: true}), func(w *harness) {
			w.policy.Rate = 3
			m := w.joined(1)[0]
			w.parts[0].deliver(keyed("aaaaaabbbc")...)
			if got, want := m.runSingly(10), []batch.Offset{0, 6, 9, 1, 7, 2, 8, 3, 4, 5}; !slices.Equal(got, want) {
				t.Errorf("ordered %v: the jobs ran as %v, want %v", s.OrdersByKey, got, want)
			}
		})
	}
}

// The backlog takes many reads, and the next leader has to learn its keys again.
func TestANewKeyOvertakesALongBacklog(t *testing.T) {
	withHarness(t, withKeys(defaults(), ledger.KeyRules{IsFair: true}), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		for range 20 {
			p.add(p.build(100, 3000, batch.BuilderOptions{}.NoProducer()))
		}
		for _, key := range []string{"b", "c"} {
			p.deliver(keyed(key)...)
			if got := m.runSingly(5); !slices.Contains(got, p.end-1) {
				t.Errorf("the jobs ran as %v, without offset %d", got, p.end-1)
			}
			w.lead(p, w.nodes[0])
		}
		if s := w.state(p); s.Stats(0).Ready != 1992 || s.Bytes() > 1000 {
			t.Errorf("the backlog is stored as %+v in %d bytes", s.Stats(0), s.Bytes())
		}
	})
}

// A large fetch takes runs of consecutive jobs, which must not favor the keys that have such runs.
func TestLargeFetchesShareEqually(t *testing.T) {
	s := withKeys(defaults(), ledger.KeyRules{IsFair: true})
	s.LocksMax = 1000
	withHarness(t, s, func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].deliver(keyed(strings.Repeat("a", 500) + strings.Repeat("bc", 500))...)
		got := m.do(request{limits: exactly(300)}).deliveries
		if ofA := len(slices.DeleteFunc(got, func(d delivery) bool { return d.offset >= 500 })); ofA < 80 || ofA > 120 {
			t.Errorf("one of three keys has %d of 300 jobs", ofA)
		}
	})
}

func TestTheRetriesOfOneKeyDelayNoOther(t *testing.T) {
	s := withKeys(defaults(), ledger.KeyRules{IsFair: true})
	s.Backoff = ledger.Backoff{FirstMs: 1000, Factor: 1}
	withHarness(t, s, func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].deliver(keyed("aaaaa")...)
		m.fetch(9, "0-4:1")
		m.ack(ledger.Release, 0, 4)
		w.advance(2 * time.Second)
		w.parts[0].deliver(keyed("ab")...)
		if got, want := m.runSingly(7), []batch.Offset{0, 6, 1, 2, 3, 4, 5}; !slices.Equal(got, want) {
			t.Errorf("the jobs ran as %v, want %v", got, want)
		}
	})
}

func TestAKeyAtItsConcurrencyLimitHoldsUpNoOther(t *testing.T) {
	s := withKeys(defaults(), ledger.KeyRules{Concurrency: 2})
	s.Backoff = ledger.Backoff{FirstMs: 1000, Factor: 1}
	withHarness(t, s, func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].deliver(keyed("aaaaab---")...)
		m.fetch(9, "0-1:1 5-8:1")
		m.ack(ledger.Release, 0, 0) // A job in its backoff takes no slot, and its retry needs one.
		m.fetch(9, "2-2:1")
		w.advance(2 * time.Second)
		m.fetch(9, "")
		m.ack(ledger.Accept, 1, 1)
		m.fetch(9, "0-0:2")
		w.settings.Keys.Concurrency = 3
		m.want(m.do(request{limits: exactly(9), parks: true}), "3-3:1")
		w.settings.Keys.Concurrency = 0
		m.want(m.do(request{limits: exactly(9), parks: true}), "4-4:1")
	})
}

// A worker that has lost its connection or its leader may still run its job.
func TestAKeysSlotOutlastsItsSessionAndItsLeader(t *testing.T) {
	withHarness(t, withKeys(defaults(), ledger.KeyRules{Concurrency: 1}), func(w *harness) {
		m := w.joined(2)
		w.parts[0].deliver(keyed("aa")...)
		m[0].fetch(9, "0-0:1")
		m[0].disconnect()
		m[1].fetch(9, "")
		w.lead(w.parts[0], w.nodes[0])
		began := time.Now()
		got, at := m[1].park(exactly(9))
		w.advance(time.Minute)
		m[1].want(*got, "0-0:2")
		if at.Sub(began) < w.settings.Lock {
			t.Errorf("the slot was free after %v", at.Sub(began))
		}
	})
}

func TestTheRateOfAKeyOutlastsItsJobsAndItsWorkers(t *testing.T) {
	withHarness(t, withKeys(defaults(), ledger.KeyRules{Pace: flow.PaceOf(1.0/600, false)}), func(w *harness) {
		m, began := w.joined(1)[0], time.Now()
		w.parts[0].deliver(keyed("a")...)
		m.fetch(9, "0-0:1")
		m.ack(ledger.Accept, 0, 0)
		m.want(m.do(request{closes: true}), "")
		w.advance(5 * time.Minute)
		w.parts[0].deliver(keyed("ab--")...)
		m.want(m.do(request{limits: exactly(9), parks: true}), "2-4:1")
		m.ack(ledger.Accept, 2, 4)
		got, at := m.park(exactly(9))
		w.advance(6 * time.Minute)
		m.want(*got, "1-1:1")
		if (at.Sub(began) - 10*time.Minute).Abs() > time.Second {
			t.Errorf("the key's second job has started after %v", at.Sub(began))
		}
	})
}

func TestAStartThatIsNotSentCostsAKeyNoRate(t *testing.T) {
	withHarness(t, withKeys(defaults(), ledger.KeyRules{Pace: flow.PaceOf(1.0/600, false)}), func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].deliver(keyed("aa")...)
		m.begin(request{limits: exactly(9)}, func(r result) { m.want(r, "") })
		w.wait(5 * time.Second)
		w.flush()
		m.fetch(9, "0-0:1")
	})
}

func TestDroppedJobsLeaveTheirLanes(t *testing.T) {
	withHarness(t, withKeys(defaults(), ledger.KeyRules{Concurrency: 1}), func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		p.deliver(keyed(strings.Repeat("a", 5000))...)
		m.fetch(9, "0-0:1")
		m.ack(ledger.Accept, 0, 0)
		must(0, w.dropJob(1))
		m.fetch(9, "2-2:1")
		m.ack(ledger.Accept, 2, 2)
		p.start = 4998
		if got := m.runSingly(3); !slices.Equal(got, []batch.Offset{4998, 4999}) {
			t.Errorf("the jobs ran as %v", got)
		}
	})
}

func TestTheGroupCanMakeARecordLimitExact(t *testing.T) {
	for isExact, want := range map[bool]string{false: "0-49:1", true: "0-0:1"} {
		s := defaults()
		s.IsExact = isExact
		withHarness(t, s, func(w *harness) {
			m := w.joined(1)[0]
			w.parts[0].produce(50)
			m.want(m.do(request{limits: dispatch.Limits{Records: 1, MaxBytes: 1 << 20}}), want)
		})
	}
}

func TestWithoutTheBurstNoSecondExceedsTheRate(t *testing.T) {
	testenv.Slow(t)
	for _, rate := range []float64{10, 200} {
		for _, isOfKey := range []bool{false, true} {
			t.Run(fmt.Sprint(rate, isOfKey), func(t *testing.T) {
				withHarness(t, defaults(), func(w *harness) {
					if isOfKey {
						w.settings.Keys.Pace = flow.PaceOf(rate, true)
					} else {
						w.policy.Limits = flow.Limits{Rate: rate, HasNoBurst: true}
					}
					starts := w.startsAfterAnIdleTime(3 * int(rate))
					for i := int(rate); i < len(starts); i++ {
						if d := starts[i].Sub(starts[i-int(rate)]); d < time.Second {
							t.Fatalf("%v jobs have started within %v", rate+1, d)
						}
					}
					if took := starts[len(starts)-1].Sub(starts[0]); took > 3300*time.Millisecond {
						t.Errorf("the jobs of three seconds took %v", took)
					}
				})
			})
		}
	}
}

// startsAfterAnIdleTime runs jobs of one key as soon as possible, and returns when they started.
func (w *harness) startsAfterAnIdleTime(jobs int) (starts []time.Time) {
	w.settings.LocksMax = 1000
	m := w.joined(1)[0]
	w.advance(time.Minute)
	w.parts[0].deliver(keyed(strings.Repeat("a", jobs))...)
	var fetch func()
	fetch = func() {
		m.begin(request{limits: exactly(jobs), parks: true}, func(r result) {
			if starts = append(starts, slices.Repeat([]time.Time{time.Now()}, len(r.deliveries))...); len(starts) < jobs {
				fetch()
			}
		})
	}
	fetch()
	w.advance(10 * time.Second)
	if len(starts) != jobs {
		w.t.Fatalf("%d of %d jobs have started", len(starts), jobs)
	}
	return starts
}
