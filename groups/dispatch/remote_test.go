package dispatch_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/batch"
)

// withholding is remote storage that does not supply the records below an offset until ctx ends.
type withholding struct {
	dispatch.RemoteError
	ctx context.Context
}

func (h *withholding) check(from batch.Offset) error {
	if h == nil || from >= h.LocalStart || h.ctx.Err() != nil {
		return nil
	}
	return &h.RemoteError
}

// withBadStore runs a test with a store that hangs, and with one that fails. withhold makes the records of
// partition 0 unreadable until restore is called.
func withBadStore(t *testing.T, s dispatch.Settings, test func(w *harness, withhold, restore func())) {
	for _, fault := range []string{"hangs", "fails"} {
		t.Run(fault, func(t *testing.T) {
			withHarness(t, s, func(w *harness) {
				ctx, cancel := context.WithCancel(w.t.Context())
				defer cancel()
				p, h := w.parts[0], &withholding{dispatch.RemoteError{Cause: errLost}, ctx}
				if fault == "hangs" {
					h.Notify = func(wake func()) func() bool { return context.AfterFunc(ctx, wake) }
				}
				test(w, func() { h.LocalStart = p.end; p.withheld.Store(h) }, func() {
					w.advance(10 * time.Second)
					if p.reads.Load() > 50 {
						w.t.Errorf("the wait has taken %d reads", p.reads.Load())
					}
					cancel()
					w.advance(11 * time.Second)
				})
			})
		})
	}
}

func TestRemoteJobsWaitWithoutAnAttempt(t *testing.T) {
	fair := defaults()
	fair.Keys.IsFair = true
	for _, s := range []dispatch.Settings{defaults(), fair} {
		withBadStore(t, s, func(w *harness, withhold, restore func()) {
			m := w.joined(2)
			w.parts[0].produce(3)
			withhold()
			parked, _ := m[0].park(exactly(5))
			m[1].fetch(5, "")
			restore()
			m[0].want(*parked, "0-2:1")
		})
	}
}

// Remote storage downloads only those bytes once that it is asked to keep.
func TestAFairQueueScansItsBacklogOnceAndInTurns(t *testing.T) {
	fair := defaults()
	fair.Keys.IsFair = true
	withHarness(t, fair, func(w *harness) {
		m, p := w.joined(1)[0], w.parts[0]
		for range 8 {
			p.add(p.build(1, 100<<10, batch.BuilderOptions{}.NoProducer()))
		}
		m.fetch(1, "0-0:1")
		w.advance(time.Second)
		if got, want := p.keptBytes.Load(), int64((8+1)*len(p.batches[0])); got != want {
			w.t.Errorf("the scan and one delivery have read %d bytes in turns, want %d", got, want)
		}
	})
}

func TestLocalJobsPassARemoteRetry(t *testing.T) {
	withBadStore(t, defaults(), func(w *harness, withhold, restore func()) {
		m := w.joined(1)[0]
		w.parts[0].produce(1)
		m.fetch(1, "0-0:1")
		m.ack(ledger.Release, 0, 0)
		withhold()
		w.parts[0].produce(2)
		m.fetch(5, "1-2:1")
		restore()
		m.fetch(5, "0-0:2")
	})
}

func TestRemoteJobsDoNotHoldBackALowerPriority(t *testing.T) {
	withBadStore(t, defaults(), func(w *harness, withhold, _ func()) {
		w.prioritize(0, 0)
		m := w.joined(1)[0]
		w.parts[0].produce(1)
		withhold()
		w.parts[1].produce(1)
		for range 100 {
			if r := m.do(request{limits: exactly(1), wait: 100 * time.Millisecond}); len(r.deliveries) > 0 {
				return
			}
		}
		w.t.Error("the other topic's job is not delivered")
	})
}

func TestDeadLetterWaitsForItsRemoteRecord(t *testing.T) {
	s := defaults()
	s.WritesDeadLetters = true
	withBadStore(t, s, func(w *harness, withhold, restore func()) {
		m := w.joined(1)[0]
		w.parts[0].produce(1)
		m.fetch(1, "0-0:1")
		withhold()
		m.ack(ledger.Reject, 0, 0)
		restore()
		if len(w.letters) != 1 || w.letters[0].value != valueOf(0) {
			w.t.Errorf("the dead letters are %+v", w.letters)
		}
	})
}

func TestKeyOrderWaitsForRemoteKeys(t *testing.T) {
	s := defaults()
	s.OrdersByKey, s.Backoff = true, ledger.Backoff{FirstMs: 3_600_000, Factor: 1}
	withBadStore(t, s, func(w *harness, withhold, restore func()) {
		m := w.joined(1)[0]
		w.parts[0].deliver(jobSpec{key: "a"})
		m.fetch(1, "0-0:1")
		m.ack(ledger.Release, 0, 0)
		withhold()
		w.nodes[0].restart()
		w.parts[0].deliver(jobSpec{key: "a"}, jobSpec{key: "b"})
		m = w.joined(1)[0]
		m.fetch(5, "")
		restore()
		m.fetch(5, "2-2:1")
	})
}

func TestCountingAndTidyingARemoteBacklogFailUntilItIsRead(t *testing.T) {
	withBadStore(t, defaults(), func(w *harness, withhold, restore func()) {
		m := w.joined(1)[0]
		w.parts[0].deliver(jobSpec{name: "a"}, jobSpec{name: "b"})
		withhold()
		w.parts[0].void("a", true)
		count := func() error {
			_, err := m.n.d.Count(w.t.Context(), groupID, w.parts[0].key, []byte("a"), false)
			return err
		}
		tidy := func() error { return m.n.d.Tidy(w.t.Context(), groupID, w.parts[0].key, [][]byte{[]byte("a")}) }
		for i, call := range []func() error{count, tidy} {
			if err := w.run(call); !errors.Is(err, &dispatch.RemoteError{}) {
				w.t.Fatalf("call %d returns %v", i, err)
			}
		}
		restore()
		must(0, w.run(count))
		must(0, w.run(tidy))
		m.fetch(5, "1-1:1")
	})
}

func TestOnlyANewGroupWaitsForARemoteSearch(t *testing.T) {
	for _, hasState := range []bool{false, true} {
		withBadStore(t, defaults(), func(w *harness, withhold, restore func()) {
			p := w.parts[0]
			p.produce(2)
			p.startsAtEnd = true
			if hasState {
				w.joined(1)
				w.nodes[0].restart()
			}
			withhold()
			m := w.joined(1)[0]
			if !hasState {
				restore()
			}
			p.produce(1)
			m.fetch(5, "2-2:1")
		})
	}
}
