package timer

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/staging"
)

func restingFixture(t *testing.T, busySteps int) (*fixture, *Paths) {
	l := defaultLimits
	l.BusySteps, l.Paths = busySteps, new(Paths)
	return newFixture(t, Options{Resources: NewResources(l)}), l.Paths
}

// runLoop commits, and takes the steps that the loop would take.
func (w *fixture) runLoop() {
	for worked := true; worked; {
		w.commit()
		var err error
		worked, err = w.s.StepUnlessResting()
		w.must(err)
	}
}

func (w *fixture) stageTimeout(delay UnixMs) (id string) {
	id = valueOf(w.nextValue)
	w.nextValue++
	w.due[id] = w.s.wall() + delay
	w.stageWith(w.s.wall(), clientRecord{Value: id, Headers: []batch.Header{
		tsHeader(w.due[id]), header(batch.HeaderScheduleID, id),
	}})
	return id
}

func (w *fixture) cancelTimeout(id string) {
	w.stageWith(w.s.wall(), clientRecord{Headers: []batch.Header{header(batch.HeaderScheduleCancel, id)}})
	delete(w.due, id)
}

// UpdateIndex has nothing left to apply after a checkpoint, so that must have published the count.
func TestACheckpointDuringARestKeepsTheCountCurrent(t *testing.T) {
	w, paths := restingFixture(t, 1)
	for want := int64(1); want <= 10; want++ {
		w.stageTimeout(60_000)
		w.runLoop()
		w.must(w.s.Checkpoint(false))
		w.must(w.s.UpdateIndex(t.Context(), ""))
		if got := w.s.Pending(); got != want {
			t.Fatalf("%d records are pending, want %d", got, want)
		}
	}
	if paths.Rests.Load() == 0 {
		t.Error("the loop has never rested")
	}
}

// A rest makes no delivery and no command late, and keeps the index within its two bounds.
func TestRestsDelayOnlyTheIndex(t *testing.T) {
	for seed := range seeds.First(4) {
		w, paths := restingFixture(t, defaultLimits.BusySteps)
		rng, endsAt := rand.New(rand.NewPCG(seed, 1)), []Offset(nil)
		w.onDeliver = func(_ staging.Delivered, id string) {
			if w.due[id] != w.s.wall() {
				t.Fatalf("seed %d: record %s is delivered at %d, want %d", seed, id, w.s.wall(), w.due[id])
			}
		}
		for ms := range 2000 {
			var future *CommandFuture
			switch roll, victim := rng.IntN(200+1000*int(seed%2)), valueOf(rng.IntN(w.nextValue+1)); {
			case roll < 1:
				future, _ = w.operate(staging.Command{Op: staging.OpResume})
				w.stageTimeout(60_000)
			case roll < 3:
				w.stageTimeout(UnixMs(rng.IntN(40)))
			case roll < 5:
				w.stageTimeout(UnixMs(rng.IntN(600)))
			case roll < 150:
				w.stageTimeout(60_000)
			case roll < 200 && w.due[victim] > w.s.wall():
				w.cancelTimeout(victim)
			}
			for range 3 * rng.IntN(2) { // The loop falls asleep before a slow commit.
				_, err := w.s.StepUnlessResting()
				w.must(err)
			}
			w.runLoop()
			endsAt = append(endsAt, w.staging.End())
			if future != nil && w.outcomes(future) == nil || w.s.Stats().InFlight > 0 {
				t.Fatalf("seed %d: a command or a delivery waits at %d ms", seed, ms)
			}
			if w.s.IndexLag() > 48 || ms >= 100 && !w.s.hasApplied(endsAt[ms-100]) {
				t.Fatalf("seed %d: the index lacks too many or too old records at %d ms: %d", seed, ms, w.s.IndexLag())
			}
			w.advance(1)
		}
		if rests := paths.Rests.Load(); rests < int64(w.staging.End())/2 {
			t.Errorf("seed %d: %d of %d batches have shared a change", seed, rests, w.staging.End())
		}
		w.idle()
		w.check()
		w.checkIndex()
	}
}

func TestBatchesThatDoNotWaitForARest(t *testing.T) {
	for name, stage := range map[string]func(*fixture){
		"a cutoff": func(w *fixture) {
			w.stage(60_000)
			info := staging.Info{MinDue: testNow + 60_000, Voids: staging.VoidsHere}
			w.s.Staged(w.staging.End()-1, w.staging.End(), &info, testNow)
		},
		"the cancellation of a due record": func(w *fixture) {
			w.cancelTimeout(valueOf(0))
			w.advance(10)
			for range 3 {
				_, err := w.s.StepUnlessResting()
				w.must(err)
			}
		},
		"a slow commit": func(w *fixture) {
			w.stageTimeout(305)
			w.advance(9)
		},
		"a batch after a quiet time": func(w *fixture) {
			for range 2 {
				w.advance(1000)
				w.runLoop()
			}
			w.stageTimeout(60_000)
		},
		"offsets of an earlier leadership": func(w *fixture) {
			w.stageTimeout(60_000)
			w.s.Resign()
		},
	} {
		w, _ := restingFixture(t, 1)
		w.stageTimeout(10)
		w.runLoop()
		w.runLoop()
		stage(w)
		if w.s.IndexLag() > 0 {
			t.Fatalf("%s is committed too early", name)
		}
		w.runLoop()
		if w.s.IndexLag() > 0 {
			t.Errorf("%s waits", name)
		}
	}
}

func TestTheLoopEndsItsRest(t *testing.T) {
	w, paths := restingFixture(t, 1)
	w.stageTimeout(60_000)
	w.runLoop()
	w.runLoop()
	w.s.endRest()
	woken := make(chan bool, 1)
	go func() { woken <- w.s.sleep(true) }()
	w.clock.WaitArmed(1)
	w.stageTimeout(60_000)
	w.commit()
	w.clock.Advance(restTime)
	select {
	case <-woken:
	case <-time.After(testenv.Patience):
		t.Fatal("the loop sleeps beyond its rest")
	}
	w.stageTimeout(60_000)
	w.commit()
	if paths.Rests.Load() != 1 {
		t.Errorf("%d commits have waited, want only the one during the rest", paths.Rests.Load())
	}
}

// A follower shares one change among the batches of a second. A burst, even after a quiet hour,
// leaves no more to a new leader than a leader's own rest would.
func TestAFollowerRestsLongerWithinTheSameRecords(t *testing.T) {
	l := defaultLimits
	l.Paths = new(Paths)
	w := newFixture(t, Options{Resources: NewResources(l), Replicated: true})
	w.must(w.s.Follow(0, 0))
	var endsAt []Offset
	changes, applied := 0, Offset(0)
	for tenth := range 600 { // Five batches a second would not make a leader rest.
		if tenth%2 == 0 {
			w.stageTimeout(7_200_000)
		}
		w.runLoop()
		if endsAt = append(endsAt, w.staging.End()); tenth >= 10 && !w.s.hasApplied(endsAt[tenth-10]) {
			t.Fatalf("after %d ms, the index lacks a batch that is a second old", 100*tenth)
		}
		if _, now := w.s.Progress(); now != applied && tenth >= 200 {
			changes, applied = changes+1, now
		}
		w.advance(100)
	}
	if changes > 50 {
		t.Errorf("200 batches in 40 s have taken %d changes", changes)
	}
	w.advance(3_600_000)
	for range 1000 {
		w.stageTimeout(10)
		w.runLoop()
		if lag := w.s.IndexLag(); lag > restRecordsMax {
			t.Fatalf("the index lacks %d records", lag)
		}
	}
	if w.s.IndexLag() == 0 {
		t.Fatal("the follower is not resting at its election")
	}
	w.s.forgetAppends() // The fixture fences its batches, as only a leader does.
	w.must(w.s.Prepare())
	w.s.Lead(0)
	w.runLoop()
	w.advance(10)
	w.runLoop()
	if n := len(w.delivered()); n != 1000 {
		t.Errorf("the new leader has delivered %d of 1000 records on time", n)
	}
}

func TestADeliverySharesOneChangeWithTheWaitingBatches(t *testing.T) {
	w, _ := restingFixture(t, 1)
	w.stageTimeout(10)
	w.runLoop()
	w.stageTimeout(60_000)
	w.runLoop()
	w.advance(10)
	for range 3 {
		_, err := w.s.StepUnlessResting()
		w.must(err)
	}
	if inFlight, lag := w.s.Stats().InFlight, w.s.IndexLag(); inFlight != 1 || lag != 1 {
		t.Fatalf("%d deliveries are in flight, and the index lacks %d records, want 1 and 1", inFlight, lag)
	}
	w.runLoop()
	if pending, lag := w.s.Pending(), w.s.IndexLag(); pending != 1 || lag != 0 {
		t.Errorf("%d records are pending after the commit, and the index lacks %d, want 1 and 0", pending, lag)
	}
}
