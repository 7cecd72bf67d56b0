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

// await fetches and waits until records are available.
func (m *member) await(records int) result {
	m.w.t.Helper()
	return m.do(request{limits: exactly(records), parks: true})
}

// A job that was never started still has all its attempts after ten interrupted deliveries.
func TestInterruptionsDoNotCountAsAttempts(t *testing.T) {
	for name, interrupt := range map[string]func(m *member, first batch.Offset){
		"the worker releases its jobs and closes": func(m *member, first batch.Offset) {
			a := ackRequest(ledger.Release, first, 19)
			a.closes = true
			m.want(m.do(a), "")
		},
		"the worker closes":    func(m *member, _ batch.Offset) { m.want(m.do(request{closes: true}), "") },
		"the worker is killed": func(m *member, _ batch.Offset) { m.disconnect() },
		"the broker restarts":  func(m *member, _ batch.Offset) { m.n.crash(); m.disconnect() },
	} {
		t.Run(name, func(t *testing.T) {
			s := defaults()
			s.WritesDeadLetters = true
			withHarness(t, s, func(w *harness) {
				m := w.joined(1)[0]
				w.parts[0].produce(20)
				for first := range batch.Offset(11) {
					for held := 0; held < int(20-first); {
						held += len(m.await(20).deliveries)
					}
					m.ack(ledger.Accept, first, first)
					if first < 10 {
						interrupt(m, first+1)
					}
				}
				for attempt := 2; attempt < 5; attempt++ {
					m.ack(ledger.Release, 11, 19)
					m.fetch(20, fmt.Sprint("11-19:", attempt))
				}
				m.ack(ledger.Release, 11, 19)
				for offset := 11; offset <= 19; offset++ {
					m.fetch(20, fmt.Sprintf("%d-%d:5", offset, offset))
				}
				if len(w.letters) > 0 {
					t.Errorf("the dead letters are %+v", w.letters)
				}
			})
		})
	}
}

// The poison job is in the middle of a batch, and the worker dies before it acknowledges any record
// of that batch.
func TestAPoisonJobIsFound(t *testing.T) {
	for name, end := range map[string]func(*member){
		"crash": (*member).disconnect, "close": func(m *member) { m.do(request{closes: true}) },
	} {
		t.Run(name, func(t *testing.T) {
			s := defaults()
			s.WritesDeadLetters = true
			withHarness(t, s, func(w *harness) {
				m, crashes := w.joined(1)[0], 0
				for w.parts[0].produce(50); w.state(w.parts[0]).Start() < 50 && crashes < 20; w.advance(2 * s.Lock) {
					got := m.await(50).deliveries
					if slices.ContainsFunc(got, func(d delivery) bool { return d.offset == 30 }) {
						crashes++
						end(m)
						continue
					}
					for _, d := range got {
						m.ack(ledger.Accept, d.offset, d.offset)
					}
				}
				if len(w.letters) != 1 || w.letters[0].Offset != 30 || crashes != 2+int(s.DeliveryLimit) {
					t.Errorf("after %d crashes the dead letters are %+v", crashes, w.letters)
				}
			})
		})
	}
}

func TestJobThatCrashesWorkerGetsBackoff(t *testing.T) {
	s := defaults()
	s.Backoff = ledger.Backoff{FirstMs: 60_000, Factor: 1}
	release := ackRequest(ledger.Release, 0, 0)
	release.closes = true
	for _, end := range []func(*member){(*member).disconnect, func(m *member) { m.do(release) }} {
		withHarness(t, s, func(w *harness) {
			m := w.joined(2)
			w.parts[0].produce(1)
			m[0].fetch(1, "0-0:1")
			end(m[0])
			w.advance(time.Minute)
			m[1].fetch(1, "")
			w.advance(time.Millisecond)
			m[1].fetch(1, "0-0:2")
		})
	}
}

// holdAtBothNodes returns the two sessions of a worker that holds the given number of jobs from
// each broker.
func (w *harness) holdAtBothNodes(jobs int) (here, there *member) {
	w.lead(w.parts[1], w.nodes[1])
	w.nodes[0].leads[1] = 0
	here, there = w.member("worker", w.nodes[0]), w.member("worker", w.nodes[1])
	for i, m := range []*member{here, there} {
		m.do(request{limits: exactly(1)})
		w.parts[i].produce(jobs)
		m.do(request{limits: exactly(jobs)})
	}
	return here, there
}

// A crash counts against the second broker's job only if the worker had finished the jobs from the
// first broker.
func TestCrashCountsAgainstCurrentJob(t *testing.T) {
	s := defaults()
	s.Backoff = ledger.Backoff{FirstMs: 60_000, Factor: 1}
	for finished, want := range map[batch.Offset]int64{1: 0, 2: 1} {
		withHarness(t, s, func(w *harness) {
			here, there := w.holdAtBothNodes(2)
			w.advance(3 * time.Second)
			for offset := range finished {
				here.ack(ledger.Accept, offset, offset)
			}
			there.disconnect()
			w.flush()
			if w.state(w.parts[1]).Stats(0).Waiting != want {
				t.Errorf("after %d jobs the second broker has %v", finished, w.state(w.parts[1]))
			}
		})
	}
}

func TestOnlyTheFinalAttemptIsDelayedAfterACrash(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m := w.joined(1)[0]
		w.parts[0].produce(1)
		for attempt := 1; attempt < 5; attempt++ {
			m.fetch(1, fmt.Sprint("0-0:", attempt))
			m.disconnect()
		}
		m.fetch(1, "")
		w.advance(w.settings.Lock)
		m.fetch(1, "0-0:5")
	})
}

// Each worker prefetches the job and stops before starting it. The job must not reach the delivery
// limit.
func TestAJobOutlastsADeploymentOfManyWorkers(t *testing.T) {
	for _, stop := range []request{{}, ackRequest(ledger.Release, 0, 0)} {
		withHarness(t, defaults(), func(w *harness) {
			m := w.joined(2)
			w.parts[0].produce(1)
			for range 20 {
				m[0].do(request{limits: exactly(1)})
				w.advance(time.Second)
				m[0].do(request{acks: stop.acks, closes: true})
			}
			w.advance(2 * w.settings.Lock)
			m[1].fetch(1, "0-0:5")
		})
	}
}

func TestAReleaseBeforeAnAcceptCountsInAClosingRequest(t *testing.T) {
	s := defaults()
	s.Backoff = ledger.Backoff{FirstMs: 60_000, Factor: 1}
	withHarness(t, s, func(w *harness) {
		m := w.joined(2)
		w.parts[0].produce(5)
		m[0].fetch(5, "0-4:1")
		types := []ledger.AckType{ledger.Release, ledger.Release, ledger.Accept, ledger.Release, ledger.Release}
		m[0].want(m[0].do(request{acks: [2][]ledger.Ack{{{Last: 4, Types: types}}}, closes: true}), "")
		m[1].fetch(5, "3-4:2")
	})
}

// Progress renews the locks at all brokers, even where the client has closed its idle connection.
func TestSteadyProgressKeepsTheLocks(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		here, there := w.holdAtBothNodes(20)
		for offset := range batch.Offset(20) {
			w.advance(20 * time.Second)
			if offset == 3 {
				there.hangUp()
			}
			here.ack(ledger.Accept, offset, offset)
		}
		if a, b := w.progress(w.parts[0]), w.state(w.parts[1]); a.Totals.Accepted != 20 || b.Stats(0).Acquired != 20 {
			t.Errorf("the partitions are at %+v and %v", a, b)
		}
		w.advance(time.Minute) // The worker does not come back.
		want := share.NewState(20, share.Span{Phase: share.Orphaned, Count: 1},
			share.Span{First: 1, Last: 19, Phase: share.Orphaned})
		if got := w.state(w.parts[1]); got.String() != want.String() || w.nodes[1].d.Metrics().Sessions != 0 {
			t.Errorf("without progress the state is %v, want %v", got, want)
		}
	})
}

func TestRenewingALongJobKeepsTheJobsBehindIt(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		here, _ := w.holdAtBothNodes(10)
		wantHeld := func(want int64) {
			t.Helper()
			for _, p := range w.parts {
				if s := w.state(p); s.Stats(0).Acquired != want {
					t.Fatalf("partition %d has %v, want %d acquired records", p.key.Index, s, want)
				}
			}
		}
		for range 10 {
			w.advance(20 * time.Second)
			here.ack(ledger.Renew, 0, 0)
		}
		w.advance(w.settings.Lock - time.Millisecond)
		wantHeld(10)
		w.advance(time.Millisecond)
		wantHeld(0)
	})
}

func TestProgressOnNewerJobsDoesNotKeepAJobThatHangs(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m := w.joined(2)
		w.parts[0].produce(4)
		m[0].fetch(1, "0-0:1")
		w.advance(3 * time.Second)
		m[0].fetch(3, "1-3:1")
		for offset := range batch.Offset(3) {
			w.advance(9 * time.Second)
			m[0].ack(ledger.Accept, 1+offset, 1+offset)
		}
		m[1].fetch(1, "0-0:2")
	})
}

func TestQuiesceWaitsForTheHeldJobs(t *testing.T) {
	withHarness(t, defaults(), func(w *harness) {
		m, d, done := w.joined(1)[0], w.nodes[0].d, make(chan func(), 1)
		pick := func(p share.Partition) bool { return p.Index == 0 }
		w.parts[0].produce(2)
		m.fetch(1, "0-0:1")
		go func() { done <- d.Quiesce(w.t.Context(), pick) }()
		w.advance(time.Second)
		m.fetch(1, "")
		if len(done) > 0 {
			t.Error("Quiesce returns while a job is held")
		}
		m.ack(ledger.Accept, 0, 0)
		r, _ := m.park(exactly(1))
		(<-done)()
		w.flush()
		m.want(*r, "1-1:1")
		ctx, cancel := context.WithTimeout(w.t.Context(), time.Second)
		defer cancel()
		d.Quiesce(ctx, pick)()
		m.ack(ledger.Accept, 1, 1)
	})
}

// A client that asks its brokers in turn needs a round of all brokers for each final attempt.
func TestAnIdleBrokerDoesNotHoldUpFinalAttempts(t *testing.T) {
	s := defaults()
	s.DeliveryLimit = 2
	withHarness(t, s, func(w *harness) {
		here, there := w.holdAtBothNodes(2)
		there.do(request{acks: [2][]ledger.Ack{1: {{Last: 1, Types: []ledger.AckType{ledger.Accept}}}}})
		here.ack(ledger.Release, 0, 1)
		for offset := range batch.Offset(2) {
			here.fetch(9, fmt.Sprintf("%d-%d:2", offset, offset))
			here.ack(ledger.Accept, offset, offset)
			there.begin(request{limits: exactly(9), wait: time.Second}, func(result) {})
			w.advance(100 * time.Millisecond)
			if isLast := offset == 1; there.isCalling != isLast {
				t.Errorf("after offset %d, the other fetch waits: %v", offset, there.isCalling)
			}
			w.advance(5 * time.Second)
		}
	})
}

// A stopping client releases the final attempt that it has prefetched.
func TestADeploymentSparesABacklogOfFinalAttempts(t *testing.T) {
	s := defaults()
	s.DeliveryLimit = 2
	withHarness(t, s, func(w *harness) {
		m := w.joined(2)
		w.parts[0].produce(3)
		m[0].fetch(9, "0-2:1")
		m[0].ack(ledger.Release, 0, 2)
		m[0].fetch(9, "0-0:2")
		m[0].do(request{acks: ackRequest(ledger.Release, 0, 0).acks, closes: true})
		m[1].fetch(9, "0-0:2")
	})
}
