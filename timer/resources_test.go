package timer

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer/budget"
	"github.com/chronosdb/chronosdb/timer/staging"
)

func (r *Resources) used() [4]int {
	return [...]int{r.entries.Used(), r.ahead.Used(), r.flight.Used(), r.unapplied.Used()}
}

func TestSharesBoundMemory(t *testing.T) {
	for _, c := range []struct{ schedules, records, size, bytes int }{{8, 200, 200, 16 << 10}, {1, 7, 1e6, 2 << 20}} {
		limits := sortLimits
		limits.Entries, limits.AheadBytes, limits.FlightBytes = 256, c.bytes, c.bytes
		r := NewResources(limits)
		all := make([]*fixture, c.schedules)
		for i := range all {
			all[i] = newFixture(t, Options{})
			all[i].reopen(func(o *Options) { o.Resources = r })
		}
		var peak [3]int
		each := func(do func(w *fixture)) {
			var sum [3]int
			for _, w := range all {
				do(w)
				s := w.s.Stats()
				sum = [...]int{sum[0] + int(s.WindowLength), sum[1] + int(s.LoadedBytes), sum[2] + int(s.InFlight)*c.size}
			}
			peak = [...]int{max(peak[0], sum[0]), max(peak[1], sum[1]), max(peak[2], sum[2])}
		}
		each(func(w *fixture) {
			for range c.records {
				w.stageAt(1, c.size, func(UnixMs) UnixMs { return testNow + 500 })
			}
			w.runTo(499)
		})
		for range 8 { // No delivery is committed.
			each(func(w *fixture) { w.advance(1); w.runOnce() })
		}
		for i, limit := range []int{limits.Entries, c.bytes, c.bytes} {
			if peak[i] == 0 || peak[i] >= 2*limit {
				t.Errorf("%+v: resource %d peaks at %d with a limit of %d", c, i, peak[i], limit)
			}
		}
		// A schedule returns its shares when it closes, becomes a follower or has finished.
		if len(all) > 2 {
			all[0].must(all[0].s.Close())
			all[1].must(all[1].s.Follow(all[1].staging.End(), 0))
			all = all[2:]
		}
		each(func(w *fixture) { w.idle(); w.check() })
		if r.used() != [4]int{} {
			t.Errorf("%+v: %v are still held", c, r.used())
		}
	}
}

// loopSink serves a schedule whose loop runs in a synctest bubble. It commits each append at once.
type loopSink struct {
	w       *fixture
	lateMax atomic.Int64
	blocked chan struct{} // if set, deliveries wait until it is closed
}

func startLoop(t *testing.T, r *Resources, blocked chan struct{}) *loopSink {
	<-time.After(time.Until(testNow.Time()))
	l := &loopSink{w: newFixture(t, Options{WheelSlots: 4096}), blocked: blocked}
	l.w.reopen(func(o *Options) { o.Manual, o.Clock, o.Alarms, o.Sink, o.Resources = false, clock.Real(), nil, l, r })
	l.w.s.Start()
	return l
}

func (l *loopSink) Command(batch.Batch) (Offset, error) { return 0, errBroken }

func (l *loopSink) CommandIf(batch.Batch, func() bool) (Offset, error) { return 0, errBroken }

func (l *loopSink) Deliver(b batch.Batch, _ func() bool) (Offset, error) {
	if l.blocked != nil {
		<-l.blocked
	}
	_, end, err := l.w.partitionLog.Append(b, l.w.epoch)
	l.w.s.Advance(0, end)
	return end, errors.Join(err, staging.EachDelivered(b, func(d staging.Delivered) error {
		raise(&l.lateMax, Offset(l.w.s.wall()-d.Due))
		return nil
	}))
}

// elapse moves the time of a bubble.
func elapse(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// Work takes no time in a bubble, so any lateness is a missed wake time.
func TestLoopMissesNoWakeTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, rng := NewResources(smallLimits), rand.New(rand.NewPCG(1, 2))
		all := []*loopSink{startLoop(t, r, nil), startLoop(t, r, nil), startLoop(t, r, nil)}
		for range 60 {
			w, within := all[rng.IntN(len(all))].w, []int{1, 100, 5000, 200_000}[rng.IntN(4)]
			w.stageAt(1+rng.IntN(40), 50, func(UnixMs) UnixMs { return w.s.wall() + 1 + UnixMs(rng.IntN(within)) })
			w.commit()
			elapse(time.Duration(rng.IntN(3000)) * time.Millisecond)
		}
		elapse(201 * time.Second)
		for _, l := range all {
			l.w.clock.Set(time.Now())
			l.w.check()
			if late, read := l.lateMax.Load(), l.w.disk.BytesReadUnder(sortedDir); late > 0 || read == 0 {
				t.Errorf("a record was %d ms late, and %d bytes of copies were read", late, read)
			}
		}
		if r.used() != [4]int{} {
			t.Errorf("%v are still held", r.used())
		}
	})
}

func TestBlockedLongStepStopsNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, blocked := NewResources(Limits{}), make(chan struct{})
		defer close(blocked)
		r.steps = budget.NewTurns(1, longStepsMax, stepPatience)
		stuck, long, short := startLoop(t, r, blocked).w, startLoop(t, r, nil).w, startLoop(t, r, nil).w
		stuck.stage(slices.Repeat([]UnixMs{10}, 2*shortRecordsMax)...)
		long.stage(slices.Repeat([]UnixMs{20}, 2*shortRecordsMax)...)
		short.stage(20)
		for _, w := range []*fixture{stuck, long, short} {
			w.commit()
		}
		elapse(20 * time.Millisecond)
		if short.s.Stats().Delivered != 1 || long.s.Stats().Delivered != 0 {
			t.Errorf("without a turn, %d records of the short step and %d of the long one are pending",
				short.s.Pending(), long.s.Pending())
		}
		elapse(stepPatience)
		if long.s.Pending() != 0 {
			t.Error("the long step still waits for the blocked one")
		}
	})
}

func TestAwaitIndex(t *testing.T) {
	for name, end := range map[string]func(w *fixture){
		"applied": func(w *fixture) { w.runOnce() },
		"closed": func(w *fixture) { // Close applies what is committed, but the log stays open a little longer.
			w.must(w.s.Close())
			w.stage(make([]UnixMs, sortLimits.Unapplied+1)...)
			w.commit()
		},
		"follower": func(w *fixture) { w.must(w.s.Follow(0, 0)) },
		"stuck":    func(*fixture) { elapse(time.Millisecond) },
		"failed":   func(w *fixture) { w.deliverErr = errBroken; _, _ = w.s.Step() },
		"deposed":  func(w *fixture) { w.deliverErr = ErrNotLeader; w.runOnce() },
	} {
		synctest.Test(t, func(t *testing.T) {
			w := newSortFixture(t)
			w.reopen(func(o *Options) { o.Manual = false }) // The loop is not started.
			await := func(ctx context.Context) chan error {
				result := make(chan error, 1)
				go func() { result <- w.s.AwaitIndex(ctx) }()
				synctest.Wait()
				return result
			}
			w.stage(make([]UnixMs, sortLimits.Unapplied+1)...)
			if len(await(t.Context())) == 0 {
				t.Fatal("a producer waits for records that the index cannot apply yet")
			}
			w.commit()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			patient, impatient := await(t.Context()), await(ctx)
			elapse(stuckAfter - time.Millisecond)
			if len(patient) > 0 || !errors.Is(<-impatient, ctx.Err()) {
				t.Fatal("the producers do not wait until their deadlines")
			}
			end(w)
			if next := await(t.Context()); len(patient) == 0 || len(next) == 0 {
				t.Fatalf("%s: a producer still waits", name)
			}
			w.must(<-patient)
		})
	}
}

func TestBacklogNamesItsBottleneck(t *testing.T) {
	limits, isTrusted := sortLimits, true
	limits.FlightBytes = 4096
	w := newFixture(t, Options{Resources: NewResources(limits), ClockTrusted: func() bool { return isTrusted }})
	want := func(isOverdue bool, why Bottleneck) {
		t.Helper()
		if b := w.s.Backlog(); b.Overdue >= time.Minute != isOverdue || b.Bottleneck != why {
			t.Errorf("%+v, want overdue %v and bottleneck %d", b, isOverdue, why)
		}
	}
	w.disk.Add(vfs.Fault{Glob: sortedDir + "*", Err: errBroken})
	w.stageScattered(200)
	w.idle()
	want(false, 0)
	w.advance(2 * laterMs)
	want(true, BottleneckUnsorted)
	w.s.o.Resources.isDiskShort.Store(true)
	want(true, BottleneckDiskSpace)
	w.s.sorting.unsorted.Store(0)
	want(true, BottleneckRate)
	w.stageScattered(limits.Unapplied + 1)
	w.commit()
	want(true, BottleneckIndex)
	w.runOnce()
	want(true, BottleneckCommits)
	w.reopen(func(o *Options) { o.Recoveries = withoutOpenWork() })
	want(true, BottleneckRecovery)
	isTrusted = false
	want(false, 0)
	w.runCommands(staging.Command{Op: staging.OpPause})
	isTrusted = true
	want(false, 0)
}

func TestBacklogCountsWhatTheIndexLacks(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(50)
	w.commit()
	w.s.Backlog()
	w.advance(60_000)
	if b := w.s.Backlog(); b.Overdue != time.Minute || b.Bottleneck != BottleneckIndex {
		t.Errorf("without a step: %+v, want a minute for the index", b)
	}
	w.idle()
	if w.s.Backlog().Overdue != 0 {
		t.Errorf("after the delivery: %+v", w.s.Backlog())
	}
}

func TestLoadOfOneTimerIsShort(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(append(slices.Repeat([]UnixMs{3_600_000}, 1000), 100_000)...)
	w.idle()
	w.advance(90_000)
	if w.s.hasLongStep() {
		t.Error("one timer waits for a turn, because many are pending for later")
	}
	w.advance(10_000)
	w.idle()
	w.advance(3_490_000)
	if !w.s.hasLongStep() {
		t.Error("the load of a burst takes no turn")
	}
}
