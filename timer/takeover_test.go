package timer

import (
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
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
	if w.runOnce(); w.s.IsRecovering() || w.runOnce() || w.partitionLog.End() > 0 {
		t.Errorf("recovering: %v; %d are delivered", w.s.IsRecovering(), w.partitionLog.End())
	}
}
