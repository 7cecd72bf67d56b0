package timer

import (
	"errors"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// values returns the values of the delivered records, in order.
func (w *fixture) values() (out []string) {
	for _, r := range w.delivered() {
		out = append(out, r.value)
	}
	return out
}

// runCommands appends the commands, steps until the schedule is idle, and returns the first
// outcome.
func (w *fixture) runCommands(commands ...staging.Command) Outcome {
	w.t.Helper()
	st, _ := w.operate(commands...)
	w.idle()
	out := w.outcomes(st)
	if len(out) != len(commands) {
		w.t.Fatalf("%d commands have %d outcomes", len(commands), len(out))
	}
	return out[0]
}

func TestOperatorCancelsAndMovesPlainRecords(t *testing.T) {
	w := newFixture(t, Options{})
	w.onDeliver = func(staging.Delivered, string) {}
	w.stageUnchecked(1000, 2000, 3000, 4000)
	w.idle()
	e := w.dump()
	if got := w.runCommands(staging.Command{Op: staging.OpCancel, Key: e[0].Key}); got != OutcomeDone {
		t.Fatalf("cancel: %v", got)
	}
	if got := w.runCommands(staging.Command{Op: staging.OpCancel, Key: e[0].Key}); got != OutcomeNotPending {
		t.Fatalf("a second cancel: %v", got)
	}
	now := testNow
	moves := []staging.Command{
		{Op: staging.OpMove, Key: e[1].Key, Due: now + 5000}, {Op: staging.OpMove, Key: e[3].Key, Due: now},
	}
	if got := w.runCommands(moves...); got != OutcomeDone {
		t.Fatalf("move: %v", got)
	}
	if got := w.runCommands(moves...); got != OutcomeNotPending {
		t.Fatalf("the same move again: %v", got)
	}
	if got := w.values(); !slices.Equal(got, []string{"3"}) {
		t.Fatalf("delivered %v", got)
	}
	w.checkIndex()
	w.restart()
	w.checkIndex()
	w.advance(4999)
	w.idle()
	if got := w.values(); !slices.Equal(got, []string{"3", "2"}) {
		t.Fatalf("delivered %v", got)
	}
	w.advance(1)
	w.idle()
	if got := w.values(); !slices.Equal(got, []string{"3", "2", "1"}) {
		t.Fatalf("delivered %v", got)
	}
	if s := w.s.Stats(); s.Pending != 0 || len(w.dump()) != 0 || len(w.idsAndOverrides(5)) != 0 {
		t.Fatalf("stats %+v, index %v, overrides %q", s, w.dump(), w.idsAndOverrides(5))
	}
}

// The fence stops a delivery whose record is cancelled while the batch is being built.
func TestOperatorIsFencedLikeACancel(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(100, 100, 100)
	w.idle()
	e := w.dump()
	delete(w.due, "1")
	w.advance(100)
	var st *CommandFuture
	w.beforeSend = func() {
		if st == nil {
			st, _ = w.operate(staging.Command{Op: staging.OpCancel, Key: e[1].Key})
		}
	}
	for w.runOnce() {
	}
	if got := w.values(); !slices.Equal(got, []string{"0", "2"}) {
		t.Fatalf("delivered %v", got)
	}
	w.idle()
	if got := w.outcomes(st); !slices.Equal(got, []Outcome{OutcomeDone}) {
		t.Fatalf("outcome %v", got)
	}
	w.check()
	w.checkIndex()
}

// A command on an in-flight record only takes effect if a crash loses the delivery.
func TestOperatorCommandOnInFlightRecord(t *testing.T) {
	for _, op := range []staging.Op{staging.OpCancel, staging.OpMove} {
		for _, lost := range []bool{false, true} {
			t.Run(op.String(), func(t *testing.T) {
				w := newFixture(t, Options{})
				w.due = nil
				w.onDeliver = func(staging.Delivered, string) {}
				w.stageUnchecked(100, 100)
				w.idle()
				e := w.dump()
				w.advance(100)
				for w.runOnce() {
				}
				st, _ := w.operate(staging.Command{Op: op, Key: e[0].Key, Due: testNow + 500})
				end, err := w.staging.Flush()
				w.must(err)
				w.s.Advance(end, 0)
				for w.runOnce() {
				}
				if got := w.outcomes(st); !slices.Equal(got, []Outcome{OutcomeDelivering}) {
					t.Fatalf("outcome %v", got)
				}
				want := []string{"0", "1"}
				if lost {
					w.must(w.s.Checkpoint(true))
					w.crash(0, nil)
					w.idle()
					want = []string{"1"}
				} else {
					w.idle()
				}
				if got := w.values(); !slices.Equal(got, want) {
					t.Fatalf("delivered %v, want %v", got, want)
				}
				w.checkIndex()
				if op == staging.OpMove {
					w.advance(500)
					w.idle()
					if got := w.values(); len(got) != 2 {
						t.Fatalf("delivered %v", got)
					}
				}
				if n := w.s.Pending(); n != 0 || len(w.dump()) != 0 {
					t.Fatalf("%d pending, index %v", n, w.dump())
				}
				w.checkIndex()
			})
		}
	}
}

// More records become due during a pause than the window holds. The schedule must still reach the
// resume command.
func TestPauseHoldsEverythingBackAndSurvives(t *testing.T) {
	w := newFixture(t, Options{WindowMax: 16})
	w.stage(10, 20, 30)
	w.idle()
	if got := w.runCommands(staging.Command{Op: staging.OpPause}); got != OutcomeDone || !w.s.Stats().Paused {
		t.Fatalf("pause: %v", got)
	}
	for range 10 {
		w.stage(0, 5, 10, 15, plainRecord)
		w.idle()
		if done, end := w.s.NowDone(), w.staging.End(); done != end {
			t.Fatalf("producers wait for %d of %d", done, end)
		}
	}
	w.advance(1000)
	w.idle()
	w.checkIndex()
	if at := w.s.wakeAt(); at != entry.Never {
		t.Fatalf("a paused schedule wakes at %d", at)
	}
	w.restart()
	w.idle()
	w.must(w.s.Close())
	w.must(w.index.Drop(5))
	w.openSchedule()
	w.idle()
	if got := w.values(); len(got) > 0 {
		t.Fatalf("delivered %v", got)
	}
	w.crash(0, nil)
	w.idle()
	if got := w.values(); len(got) > 0 || !w.s.Stats().Paused {
		t.Fatalf("delivered %v", got)
	}
	w.runCommands(staging.Command{Op: staging.OpResume})
	w.check()
	w.checkIndex()
}

// The producer of a due-now record stops waiting when the record is moved.
func TestMoveOfADueNowRecordFreesItsProducer(t *testing.T) {
	w := newFixture(t, Options{})
	w.due = nil
	w.onDeliver = func(staging.Delivered, string) {}
	w.stageUnchecked(0, 0)
	w.deliverErr = errDiskFull
	w.commit()
	w.runOnce()
	e := w.dump()
	w.operate(
		staging.Command{Op: staging.OpMove, Key: e[0].Key, Due: testNow + 100_000},
		staging.Command{Op: staging.OpCancel, Key: e[1].Key},
	)
	w.deliverErr = errDiskFull
	w.idle()
	if done := w.s.NowDone(); done != w.staging.End() {
		t.Fatalf("NowDone is %d, want %d", done, w.staging.End())
	}
	w.checkIndex()
}

func TestCommandFuturesEndWithTheSchedule(t *testing.T) {
	w := newFixture(t, Options{})
	st, _ := w.operate(staging.Command{Op: staging.OpPause})
	w.must(w.s.Close())
	if _, err := st.Wait(t.Context()); !errors.Is(err, ErrClosed) {
		t.Fatalf("got %v, want ErrClosed", err)
	}
	if _, err := w.s.CommandsAppended(9, 9, nil).Wait(t.Context()); !errors.Is(err, ErrClosed) {
		t.Fatalf("got %v, want ErrClosed", err)
	}
	w.openSchedule()
}

// stageUnchecked is like stage, but does not record the due times for fixture.check.
func (w *fixture) stageUnchecked(waits ...UnixMs) {
	w.due = map[string]UnixMs{}
	w.stage(waits...)
	w.due = nil
}
