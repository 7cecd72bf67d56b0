package dispatch_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// await is a fetch that waits for its records.
func (m *member) await(records int) result {
	m.w.t.Helper()
	return m.do(ask{limits: exactly(records), parks: true})
}

// TestInterruptionsAreNoAttempts: after ten of them, a job that was never started has all its attempts.
func TestInterruptionsAreNoAttempts(t *testing.T) {
	for name, interrupt := range map[string]func(m *member, first batch.Offset){
		"the worker releases its jobs and closes": func(m *member, first batch.Offset) {
			a := saying(ledger.Release, first, 19)
			a.closes = true
			m.want(m.do(a), "")
		},
		"the worker closes":    func(m *member, _ batch.Offset) { m.want(m.do(ask{closes: true}), "") },
		"the worker is killed": func(m *member, _ batch.Offset) { m.disconnect() },
		"the broker restarts":  func(m *member, _ batch.Offset) { m.n.crash(); m.disconnect() },
	} {
		t.Run(name, func(t *testing.T) {
			s := defaults()
			s.Buries = true
			inWorld(t, s, func(w *world) {
				m := w.joined(1)[0]
				w.parts[0].produce(20)
				for first := range batch.Offset(11) {
					for held := 0; held < int(20-first); {
						held += len(m.await(20).deliveries)
					}
					if m.say(ledger.Accept, first, first); first < 10 {
						interrupt(m, first+1)
					}
				}
				for attempt := 2; attempt <= 5; attempt++ {
					m.say(ledger.Release, 11, 19)
					m.fetch(20, fmt.Sprint("11-19:", attempt))
				}
				if len(w.letters) > 0 {
					t.Errorf("the dead letters are %+v", w.letters)
				}
			})
		})
	}
}

// TestAPoisonJobIsFound in the middle of a batch, of which the worker acknowledges nothing before it ends.
func TestAPoisonJobIsFound(t *testing.T) {
	for name, end := range map[string]func(*member){
		"crash": (*member).disconnect, "close": func(m *member) { m.do(ask{closes: true}) },
	} {
		t.Run(name, func(t *testing.T) {
			s := defaults()
			s.Buries = true
			inWorld(t, s, func(w *world) {
				m, crashes := w.joined(1)[0], 0
				for w.parts[0].produce(50); w.state(w.parts[0]).Start() < 50 && crashes < 20; w.pass(s.Lock) {
					got := m.await(50).deliveries
					if slices.ContainsFunc(got, func(d delivery) bool { return d.offset == 30 }) {
						crashes++
						end(m)
						continue
					}
					for _, d := range got {
						m.say(ledger.Accept, d.offset, d.offset)
					}
				}
				if len(w.letters) != 1 || w.letters[0].Offset != 30 || crashes != 2+int(s.DeliveryLimit) {
					t.Errorf("after %d crashes the dead letters are %+v", crashes, w.letters)
				}
			})
		})
	}
}

func TestAJobThatEndsItsWorkerGetsItsBackoff(t *testing.T) {
	s := defaults()
	s.Backoff = ledger.Backoff{FirstMs: 60_000, Factor: 1}
	release := saying(ledger.Release, 0, 0)
	release.closes = true
	for _, end := range []func(*member){(*member).disconnect, func(m *member) { m.do(release) }} {
		inWorld(t, s, func(w *world) {
			m := w.joined(2)
			w.parts[0].produce(1)
			m[0].fetch(1, "0-0:1")
			end(m[0])
			w.pass(time.Minute)
			m[1].fetch(1, "")
			w.pass(time.Millisecond)
			m[1].fetch(1, "0-0:2")
		})
	}
}

// holdAtBothNodes returns the two sessions of a worker that holds so many jobs of each node.
func (w *world) holdAtBothNodes(jobs int) (here, there *member) {
	w.lead(w.parts[1], w.nodes[1])
	w.nodes[0].leads[1] = 0
	here, there = w.member("worker", w.nodes[0]), w.member("worker", w.nodes[1])
	for i, m := range []*member{here, there} {
		m.do(ask{limits: exactly(1)})
		w.parts[i].produce(jobs)
		m.do(ask{limits: exactly(jobs)})
	}
	return here, there
}

// TestACrashCountsWhereTheWorkerWas: it gets to the second broker's jobs when it has finished those of the first.
func TestACrashCountsWhereTheWorkerWas(t *testing.T) {
	s := defaults()
	s.Backoff = ledger.Backoff{FirstMs: 60_000, Factor: 1}
	for finished, want := range map[batch.Offset]int64{1: 0, 2: 1} {
		inWorld(t, s, func(w *world) {
			here, there := w.holdAtBothNodes(2)
			w.pass(3 * time.Second)
			for offset := range finished {
				here.say(ledger.Accept, offset, offset)
			}
			there.disconnect()
			if w.flush(); w.state(w.parts[1]).Tally(0).Waiting != want {
				t.Errorf("after %d jobs the second broker has %v", finished, w.state(w.parts[1]))
			}
		})
	}
}

// TestAJobOutlastsADeploymentOfManyWorkers, each of which fetches it ahead and stops before it gets to it.
func TestAJobOutlastsADeploymentOfManyWorkers(t *testing.T) {
	for _, stop := range []ask{{}, saying(ledger.Release, 0, 0)} {
		inWorld(t, defaults(), func(w *world) {
			m := w.joined(2)
			w.parts[0].produce(1)
			for range 20 {
				m[0].do(ask{limits: exactly(1)})
				w.pass(time.Second)
				m[0].do(ask{acks: stop.acks, closes: true})
			}
			m[1].want(m[1].await(1), "0-0:5")
		})
	}
}

func TestAReleaseBeforeAnAcceptCountsInAClosingRequest(t *testing.T) {
	s := defaults()
	s.Backoff = ledger.Backoff{FirstMs: 60_000, Factor: 1}
	inWorld(t, s, func(w *world) {
		m := w.joined(2)
		w.parts[0].produce(5)
		m[0].fetch(5, "0-4:1")
		types := []ledger.AckType{ledger.Release, ledger.Release, ledger.Accept, ledger.Release, ledger.Release}
		m[0].want(m[0].do(ask{acks: [2][]ledger.Ack{{{Last: 4, Types: types}}}, closes: true}), "")
		m[1].fetch(5, "3-4:2")
	})
}

// TestSteadyProgressKeepsTheLocks at all brokers, even where the client closes its idle connection.
func TestSteadyProgressKeepsTheLocks(t *testing.T) {
	inWorld(t, defaults(), func(w *world) {
		here, there := w.holdAtBothNodes(20)
		for offset := range batch.Offset(20) {
			if w.pass(20 * time.Second); offset == 3 {
				there.hangUp()
			}
			here.say(ledger.Accept, offset, offset)
		}
		if a, b := w.progress(w.parts[0]), w.state(w.parts[1]); a.Totals.Accepted != 20 || b.Tally(0).Held != 20 {
			t.Errorf("the partitions are at %+v and %v", a, b)
		}
		w.pass(time.Minute) // The worker does not come back.
		want := share.NewState(20, share.Span{Phase: share.Orphaned, Count: 1},
			share.Span{First: 1, Last: 19, Phase: share.Orphaned})
		if got := w.state(w.parts[1]); got.String() != want.String() || w.nodes[1].d.Metrics().Sessions != 0 {
			t.Errorf("without progress the state is %v, want %v", got, want)
		}
	})
}

func TestProgressOnNewerJobsDoesNotKeepAJobThatHangs(t *testing.T) {
	inWorld(t, defaults(), func(w *world) {
		m := w.joined(2)
		w.parts[0].produce(4)
		m[0].fetch(1, "0-0:1")
		w.pass(3 * time.Second)
		m[0].fetch(3, "1-3:1")
		for offset := range batch.Offset(3) {
			w.pass(9 * time.Second)
			m[0].say(ledger.Accept, 1+offset, 1+offset)
		}
		m[1].fetch(1, "0-0:2")
	})
}

func TestQuiesceWaitsForTheHeldJobs(t *testing.T) {
	inWorld(t, defaults(), func(w *world) {
		m, d, done := w.joined(1)[0], w.nodes[0].d, make(chan func(), 1)
		pick := func(p share.Partition) bool { return p.Index == 0 }
		w.parts[0].produce(2)
		m.fetch(1, "0-0:1")
		go func() { done <- d.Quiesce(w.t.Context(), pick) }()
		w.pass(time.Second)
		if m.fetch(1, ""); len(done) > 0 {
			t.Error("Quiesce returns while a job is held")
		}
		m.say(ledger.Accept, 0, 0)
		r, _ := m.park(exactly(1))
		(<-done)()
		w.flush()
		m.want(*r, "1-1:1")
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
		defer cancel()
		d.Quiesce(ctx, pick)()
		m.say(ledger.Accept, 1, 1)
	})
}
