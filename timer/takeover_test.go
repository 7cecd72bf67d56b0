package timer

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// electLaggard makes the fixture's schedule a follower that lacks count records, and elects it.
func electLaggard(t *testing.T, count int, beforeElection func(w *fixture)) *fixture {
	w := newFixture(t, Options{Replicated: true, Recoveries: NewRecoveries(0)})
	w.must(w.s.Follow(0, 0))
	w.stageNamed(count)
	beforeElection(w)
	if lag := w.s.IndexLag(); lag != int64(count) {
		t.Errorf("the lag is %d, want %d", lag, count)
	}
	w.must(w.s.Prepare())
	w.s.Lead(0)
	return w
}

func TestAFollowerThatIsFarBehindTakesOverInItsSteps(t *testing.T) {
	const count = 1000
	w := electLaggard(t, count, func(*fixture) {})
	if pending, applied := w.s.Progress(); !w.s.IsRecovering() || pending != count || applied != 0 {
		t.Fatalf("recovering: %v, with at most %d records at offset %d", w.s.IsRecovering(), pending, applied)
	}
	// The partition leads, so it accepts a cancellation and an operator's command meanwhile.
	w.stageWith(testNow, clientRecord{Headers: []batch.Header{header(batch.HeaderScheduleCancel, valueOf(0))}})
	delete(w.due, valueOf(0))
	future, _ := w.operate(staging.Command{Op: staging.OpResume})
	w.commit()
	w.advance(1000)
	w.idle()
	if w.s.IsRecovering() || w.s.IndexLag() != 0 || len(w.outcomes(future)) != 1 || len(w.delivered()) != count-1 {
		t.Errorf("recovering: %v; the lag is %d, and %d are delivered", w.s.IsRecovering(), w.s.IndexLag(), len(w.delivered()))
	}
	w.check()
}

func TestOnlyALongCatchUpWithoutAPauseIsPostponed(t *testing.T) {
	short := electLaggard(t, 100, func(*fixture) {})
	paused := electLaggard(t, 1000, func(w *fixture) { w.s.ExpectPause(w.staging.End()) })
	if short.s.IsRecovering() || paused.s.IsRecovering() || paused.s.Pending() != 1000 {
		t.Errorf("recovering after a short lag: %v, and after a pause: %v", short.s.IsRecovering(), paused.s.IsRecovering())
	}
}

func TestATakeoverEndsWithTheLeadership(t *testing.T) {
	w := electLaggard(t, 1000, func(*fixture) {})
	w.s.Resign()
	w.must(w.s.Follow(w.staging.End(), 0))
	w.advance(1000)
	w.runOnce()
	if w.s.IsRecovering() || w.runOnce() || w.partitionLog.End() > 0 {
		t.Errorf("recovering: %v; %d are delivered", w.s.IsRecovering(), w.partitionLog.End())
	}
}

// The test holds the step lock, as a long catch-up does, or a short one while other topics stall the index.
func TestALongCatchUpHoldsUpNoElectionAndNoCheckpoint(t *testing.T) {
	w := newFixture(t, Options{Replicated: true, Recoveries: NewRecoveries(0)})
	w.must(w.s.Follow(0, 0))
	w.stageNamed(1)
	w.s.step.Lock()
	done := make(chan error, 1)
	go func() {
		err := w.s.Prepare()
		w.s.Lead(0)
		w.s.Resign()
		err = errors.Join(err, w.s.Follow(w.staging.End(), 0), w.s.Checkpoint(false), w.s.Prepare())
		w.s.Lead(0)
		done <- err
	}()
	var err error
	select {
	case err = <-done:
	case <-time.After(testenv.Patience):
		err = errors.New("the Raft group waits for the step")
	}
	w.s.step.Unlock()
	w.must(err)
	w.advance(1000)
	w.idle()
	w.check()
}

func TestAnElectionAfterAnAbandonedTakeoverReadsAllBatches(t *testing.T) {
	w := electLaggard(t, 1000, func(*fixture) {})
	w.s.Resign()
	w.must(w.s.Follow(w.staging.End(), 0))
	if !w.s.IsRecovering() {
		t.Error("a request that has waited for the takeover may read an empty index")
	}
	w.must(w.s.CatchUp())
	w.stageNamed(1)
	w.must(w.s.Prepare())
	if w.s.Pending() != 1001 {
		t.Fatalf("the new leader knows %d of 1001 records", w.s.Pending())
	}
	w.s.Lead(0)
	w.advance(1000)
	w.idle()
	w.check()
}

func TestEachTakeoverMayGuess(t *testing.T) {
	w := electLaggard(t, 1000, func(w *fixture) { w.s.o.Recoveries.guessesLeft.Store(0) })
	if !w.s.MayGuess(guessesMax) || w.s.MayGuess(1) {
		t.Errorf("a takeover does not have exactly %d guesses", guessesMax)
	}
}

// flushAfter flushes the index after some changes, as a full memtable does.
type flushAfter struct {
	index.Index
	changes int
}

func (f *flushAfter) Apply(p index.PartitionNumber, c *index.Change) error {
	err := f.Index.Apply(p, c)
	f.changes--
	if err != nil || f.changes != 0 {
		return err
	}
	return f.Flush()
}

// No recovery reads a settlement again that the index has passed.
func TestDeliveriesThatAreDeletedAfterACatchUpStayDelivered(t *testing.T) {
	for changes := range 5 {
		w := newFixture(t, Options{})
		follower := w.follow()
		w.stageNamed(10)
		w.advance(1000)
		w.idle()
		w.settleAll(10)
		w.stage(60_000)
		w.idle()
		follower.index = &flushAfter{follower.index, changes}
		follower.Advance(w.staging.End(), 10)
		w.must(follower.Checkpoint(false))
		if follower.NeedsLogBelow(10) {
			t.Fatal("the follower may not delete the deliveries")
		}
		w.must(w.partitionLog.AdvanceStart(10))
		w.crash(1, rand.New(rand.NewPCG(1, 1)))
		if n := w.follow().Pending(); n != 1 {
			t.Errorf("with %d durable changes, %d records are pending, want 1", changes, n)
		}
	}
}

func TestAFollowerReportsWhenItHasReadTheLog(t *testing.T) {
	calls := 0
	w := newFixture(t, Options{Replicated: true, OnLogRead: func() { calls++ }})
	w.must(w.s.Follow(0, 0))
	w.plain()
	w.commit()
	needed := w.s.NeedsLogBelow(1)
	w.idle()
	if !needed || w.s.NeedsLogBelow(1) || calls != 1 {
		t.Errorf("the log was needed: %v; %d calls, want 1", needed, calls)
	}
}
