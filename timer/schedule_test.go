package timer

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/timer/entry"
)

func TestDeliveryExactlyAtDueTime(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(5000, 5000, 5000)
	w.stage(5000)
	w.idle()
	w.advance(4999)
	w.idle()
	if got := w.delivered(); len(got) != 0 {
		t.Fatalf("delivered early: %v", got)
	}
	w.check()
	w.advance(1)
	w.idle()
	w.check()
	if got := len(w.delivered()); got != 4 {
		t.Fatalf("%d delivered", got)
	}
	if s := w.s.Stats(); s.Delivered != 4 || s.InFlight != 0 || s.Pending != 0 || s.HasNext {
		t.Fatalf("stats %+v", s)
	}
	w.checkIndex()
}

func TestNothingIsDeliveredBeforeItsStagingIsDurable(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(0, plainRecord)
	for w.runOnce() {
	}
	if got := w.delivered(); len(got) != 0 {
		t.Fatalf("delivered %v from an unflushed staging log", got)
	}
	w.idle()
	w.check()
}

// The index must only reflect durable data. An in-flight record stays in the index and is not
// delivered again.
func TestTheIndexFollowsTheHighWatermarksOnly(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(10, 20)
	for w.runOnce() {
	}
	if a := w.s.Applied(); a.Staging != 0 || len(w.dump()) != 0 {
		t.Fatalf("index has %d entries of an unflushed staging log, applied %+v", len(w.dump()), a)
	}
	w.commit()
	for w.runOnce() {
	}
	w.advance(10)
	for w.runOnce() {
	}
	if got := len(w.delivered()); got != 1 {
		t.Fatalf("%d delivered", got)
	}
	if a := w.s.Applied(); a.PartitionLog != 0 || len(w.dump()) != 2 {
		t.Fatalf("index has %d entries with an unflushed delivery, applied %+v", len(w.dump()), a)
	}
	if w.s.Pending() != 1 {
		t.Fatalf("pending = %d", w.s.Pending())
	}
	w.idle()
	if a := w.s.Applied(); a.PartitionLog != 1 || len(w.dump()) != 1 {
		t.Fatalf("index has %d entries, applied %+v", len(w.dump()), a)
	}
	w.check()
}

func TestClockSteppedBackWithPendingRecords(t *testing.T) {
	for _, step := range []UnixMs{1, 700, 3_600_000} {
		t.Run(fmt.Sprint(step), func(t *testing.T) {
			w := newFixture(t, Options{})
			w.stage(100, 200, 300, plainRecord)
			w.idle()
			w.advance(150)
			w.idle()
			now := clock.ToMs(w.clock.Now())
			w.stage(0, plainRecord, 10)
			w.clock.Set((now - step).Time())
			w.idle()
			for _, r := range w.delivered() {
				if w.due[r.value] > now {
					t.Fatalf("record %s due %d was delivered at %d", r.value, w.due[r.value],
						now-step)
				}
			}
			w.clock.Set((now + 149).Time())
			w.idle()
			w.check()
			w.clock.Set((now + 150).Time())
			w.idle()
			w.check()
			w.checkIndex()
		})
	}
}

// The clock steps back between the start of the step and the append.
func TestClockSteppedBackJustBeforeTheAppend(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(100)
	w.idle()
	w.advance(100)
	w.opts.Codec = nil
	w.s.o.Codec = func() (compression.Codec, compression.Level, bool) {
		w.clock.Set((testNow + 99).Time())
		return compression.None, 0, true
	}
	w.idle()
	if got := w.delivered(); len(got) != 0 || w.s.Stats().HeldBack != 1 {
		t.Fatalf("delivered %v, held back %d", got, w.s.Stats().HeldBack)
	}
	w.s.o.Codec = func() (compression.Codec, compression.Level, bool) { return compression.None, 0, true }
	w.advance(1)
	w.idle()
	w.check()
}

func TestDeliveryOrderIsDueThenPosition(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(30, 10, 20, 10)
	w.stage(20, 10, 5)
	w.idle()
	w.advance(30)
	w.idle()
	w.check()
	var last entry.Key
	for i, r := range w.delivered() {
		k := entry.Key{Due: w.due[r.value], Position: r.position}
		if i > 0 && k.Less(last) {
			t.Fatalf("%v was delivered after %v", k, last)
		}
		last = k
	}
}

func TestDeliveryTimestampsNeverGoBack(t *testing.T) {
	w := newFixture(t, Options{LastDeliveryMs: testNow + 50})
	w.stage(10, 60)
	w.idle()
	w.advance(10)
	w.idle()
	w.advance(50)
	w.idle()
	got := w.delivered()
	if len(got) != 2 || got[0].at != testNow+50 || got[1].at != testNow+60 {
		t.Fatalf("delivered %+v", got)
	}
	if w.s.LastDeliveryMs() != testNow+60 {
		t.Fatalf("last delivery %d", w.s.LastDeliveryMs())
	}
}

func TestDeliveryIsRetriedOnFullDisk(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(10)
	w.idle()
	w.advance(10)
	w.deliverErr = errDiskFull
	w.idle()
	w.idle() // The backoff prevents a retry.
	if s := w.s.Stats(); s.Retries != 1 || s.Delivered != 0 || s.Pending != 1 {
		t.Fatalf("stats %+v", s)
	}
	if got := w.s.wakeAt(); got != testNow+10+retryBackoff.Min {
		t.Fatalf("wakes at %d", got)
	}
	w.advance(retryBackoff.Min)
	w.deliverErr = errDiskFull
	w.idle()
	if got := w.s.wakeAt(); got != testNow+10+3*retryBackoff.Min {
		t.Fatalf("wakes at %d", got)
	}
	w.advance(2 * retryBackoff.Min)
	w.idle()
	w.check()
}

func TestAnyOtherDeliveryErrorIsFinal(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(0)
	w.commit()
	w.deliverErr = errBroken
	if _, err := w.s.Step(); !errors.Is(err, errBroken) {
		t.Fatalf("err = %v", err)
	}
	if _, err := w.s.Step(); !errors.Is(err, errBroken) {
		t.Fatalf("the next step: err = %v", err)
	}
}

func TestNowDoneWaitsForDueNowRecords(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(1000)           // 0: later
	w.stage(0, plainRecord) // 1, 2: now
	w.deliverErr = errDiskFull
	w.commit()
	w.runOnce()
	if got := w.s.NowDone(); got != 1 {
		t.Fatalf("NowDone = %d while the batch at 1 is not delivered", got)
	}
	w.stage(plainRecord) // 3
	w.idle()
	if got := w.s.NowDone(); got != 1 {
		t.Fatalf("NowDone = %d", got)
	}
	w.advance(retryBackoff.Min)
	w.runOnce()
	if got := w.s.NowDone(); got != 4 {
		t.Fatalf("NowDone = %d", got)
	}
	if last := w.done[len(w.done)-1]; last != 4 {
		t.Fatalf("OnNowDone received %v", w.done)
	}
}

// Due-now records stay outstanding if the clock steps back to before their due time.
func TestNowDoneDoesNotPassRecordsThatTheClockHoldsBack(t *testing.T) {
	w := newFixture(t, Options{})
	w.idle()
	w.advance(10)
	w.idle()
	w.stage(plainRecord)
	w.clock.Set((testNow + 9).Time())
	w.idle()
	if got := w.s.NowDone(); got != 0 || len(w.delivered()) != 0 {
		t.Fatalf("NowDone = %d, delivered %v", got, w.delivered())
	}
	w.advance(1)
	w.idle()
	if got := w.s.NowDone(); got != 1 {
		t.Fatalf("NowDone = %d", got)
	}
}

func TestNowDoneAfterARestart(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(plainRecord, 60_000)
	_, err := w.staging.Flush()
	w.must(err)
	w.crash(0, rand.New(rand.NewPCG(1, 1)))
	if got := w.s.NowDone(); got != 0 {
		t.Fatalf("NowDone = %d before the first step", got)
	}
	w.idle()
	if got := w.s.NowDone(); got != 2 {
		t.Fatalf("NowDone = %d", got)
	}
	w.restart()
	w.idle()
	if got := w.s.NowDone(); got != 2 {
		t.Fatalf("NowDone = %d after a restart with nothing due", got)
	}
}

// Recovery finds exactly the outstanding due-now records, regardless of clock steps, overdue
// records and how much of the index was flushed.
func TestNowDoneAfterAPowerCut(t *testing.T) {
	for _, checkpoint := range []int{0, 1, 2, 3} {
		w := newFixture(t, Options{})
		full := true
		w.beforeSend = func() {
			if full {
				w.deliverErr = errDiskFull
			}
		}
		mark := func(n int) {
			if checkpoint == n {
				w.idle()
				w.must(w.s.Checkpoint(true))
			}
		}
		w.stage(50_000, -5) // 0, 1: the second is outstanding
		mark(1)
		w.advance(1)
		w.stage(plainRecord) // 2: outstanding
		mark(2)
		w.clock.Set((testNow - 10_000).Time())
		w.stage(60_000, 1) // 3, 4: not outstanding
		mark(3)
		_, err := w.staging.Flush()
		w.must(err)
		w.crash(0, rand.New(rand.NewPCG(1, 1)))
		if got := w.s.NowDone(); got != 0 {
			t.Fatalf("checkpoint %d: NowDone = %d while record 1 is outstanding", checkpoint, got)
		}
		full = false
		w.clock.Set(testNow.Time())
		w.idle()
		if got := w.s.NowDone(); got != 2 {
			t.Fatalf("checkpoint %d: NowDone = %d while record 2 is outstanding", checkpoint, got)
		}
		w.advance(1)
		w.runOnce() // The delivery of record 2 is now in flight.
		if got := w.s.NowDone(); got != 5 {
			t.Fatalf("checkpoint %d: NowDone = %d", checkpoint, got)
		}
		w.must(w.s.Checkpoint(true))
		w.crash(0, rand.New(rand.NewPCG(1, 1)))
		if got := w.s.NowDone(); got != 2 {
			t.Fatalf("checkpoint %d: NowDone = %d after the delivery was lost", checkpoint, got)
		}
		w.idle()
		w.must(w.s.Checkpoint(true))
		w.crash(0, rand.New(rand.NewPCG(1, 1)))
		if got := w.s.NowDone(); got != 5 {
			t.Fatalf("checkpoint %d: NowDone = %d with nothing outstanding", checkpoint, got)
		}
		w.idle()
		w.check()
	}
}

func TestSettlement(t *testing.T) {
	w := newFixture(t, Options{})
	w.plain()
	w.stage(10, 20, 60_000)
	w.idle()
	w.advance(20)
	w.runOnce()
	if b, _, err := w.s.Settle(w.partitionLog.FlushedEnd(), nil); err != nil || b != nil {
		t.Fatalf("a delivery in flight was settled: %v", err)
	}
	// Settle does not depend on a step having seen the high watermark.
	end, err := w.partitionLog.Flush()
	w.must(err)
	b, settledTo, err := w.s.Settle(end, nil)
	if err != nil || b == nil || settledTo != end {
		t.Fatalf("Settle = %v, %d, %v", b, settledTo, err)
	}
	if got := w.s.SettledTo(); got != 1 {
		t.Fatalf("SettledTo = %d before the settlement is durable", got)
	}
	_, _, err = w.staging.Append(b, w.epoch)
	w.must(err)
	w.runOnce()
	if got := w.s.SettledTo(); got != 1 {
		t.Fatalf("SettledTo = %d before the settlement is durable", got)
	}
	w.idle()
	if got := w.s.SettledTo(); got != end {
		t.Fatalf("SettledTo = %d, want %d", got, end)
	}
	w.plain()
	w.idle()
	w.must(w.s.Checkpoint(false))
	b, settledTo, err = w.s.Settle(w.partitionLog.End(), nil)
	if err != nil || b != nil || settledTo != end+1 {
		t.Fatalf("nothing to settle, but %v, %d, %v", b, settledTo, err)
	}
	if got := w.s.SettledTo(); got != end+1 {
		t.Fatalf("SettledTo = %d, want %d", got, end+1)
	}
	w.restart()
	if got := w.s.SettledTo(); got < end {
		t.Fatalf("SettledTo = %d after a restart, want %d", got, end)
	}
	w.checkIndex()
	w.idle()
	w.check()
}

// Retention deletes deliveries that the durable index has not applied. Only the settlement shows
// that the records were delivered.
func TestADeliveryThatAgedOutIsNotRepeated(t *testing.T) {
	for _, rebuild := range []bool{false, true} {
		w := newFixture(t, Options{})
		w.stage(10, 20, 60_000)
		w.idle()
		w.must(w.s.Checkpoint(true)) // the durable index has all three
		w.advance(20)
		w.idle()
		w.plain()
		w.idle()
		b, settledTo, err := w.s.Settle(w.partitionLog.End(), nil)
		w.must(err)
		_, _, err = w.staging.Append(b, w.epoch)
		w.must(err)
		w.idle()
		if w.s.SettledTo() != settledTo || settledTo < 2 {
			t.Fatalf("settled to %d", w.s.SettledTo())
		}
		w.must(w.partitionLog.Roll())
		w.plain()
		w.idle()
		w.must(w.partitionLog.AdvanceStart(settledTo))
		if len(w.delivered()) != 0 {
			t.Fatal("retention left deliveries")
		}
		w.crash(0, rand.New(rand.NewPCG(1, 1)))
		if rebuild {
			w.must(w.index.Drop(5))
			w.openSchedule()
		}
		w.idle()
		if got := w.delivered(); len(got) != 0 {
			t.Fatalf("rebuild=%v: delivered again: %v", rebuild, got)
		}
		if w.s.Pending() != 1 {
			t.Fatalf("rebuild=%v: pending %d", rebuild, w.s.Pending())
		}
		w.checkIndex()
		w.advance(60_000)
		w.idle()
		if got := w.delivered(); len(got) != 1 {
			t.Fatalf("rebuild=%v: delivered %v", rebuild, got)
		}
	}
}

func TestTheWindowIsBounded(t *testing.T) {
	const windowMax = 1000
	w := newFixture(t, Options{WindowMax: windowMax})
	rng := rand.New(rand.NewPCG(7, 7))
	waits := make([]UnixMs, 500)
	for range 40 {
		for i := range waits {
			waits[i] = 1 + UnixMs(rng.IntN(50_000))
		}
		w.stage(waits...)
		w.idle()
		if n := w.s.Stats().WindowLength; n > windowMax {
			t.Fatalf("%d entries in memory", n)
		}
	}
	for i := range 100 {
		w.advance(500)
		w.idle()
		if i%20 == 0 {
			w.check()
		}
	}
	w.check()
	w.checkIndex()
}

func TestABurstInOneMillisecond(t *testing.T) {
	const windowMax, records = 1000, 10_000
	w := newFixture(t, Options{WindowMax: windowMax})
	waits := make([]UnixMs, 100)
	for i := range waits {
		waits[i] = 70_000 // beyond the wheel at first
	}
	for range records / len(waits) {
		w.stage(waits...)
	}
	w.idle()
	w.advance(69_999)
	w.idle()
	w.check()
	w.advance(1)
	for w.s.Stats().Delivered < records {
		w.idle()
		if n := w.s.Stats().WindowLength; n > 2*windowMax {
			t.Fatalf("%d entries in memory", n)
		}
	}
	w.check()
	w.checkIndex()
}

// While the disk is full, due records that do not fit into the window wait in the staging log.
func TestAFullDiskBoundsMemory(t *testing.T) {
	const windowMax = 100
	w := newFixture(t, Options{WindowMax: windowMax})
	full := true
	w.beforeSend = func() {
		if full {
			w.deliverErr = errDiskFull
		}
	}
	for range 50 {
		w.stage(0, 0, 0, 0, 0, 0, 0, 0, 0, 0)
		w.idle()
		w.advance(10)
		if n := w.s.Stats().WindowLength; n > windowMax+10 {
			t.Fatalf("%d entries in memory", n)
		}
	}
	if w.s.Applied().Staging >= w.staging.End() {
		t.Fatal("the whole staging log was applied despite the full window")
	}
	full = false
	w.advance(retryBackoff.Max)
	w.idle()
	w.check()
}

func TestLatenessIsObservedAtTheHighWatermark(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(10, plainRecord)
	w.idle()
	w.advance(13)
	w.runOnce()
	w.advance(4)
	w.idle()
	s := w.s.Stats()
	if s.LatenessSumMs != 7 || s.LatenessCount[4] != 1 {
		t.Fatalf("lateness %v, sum %v", s.LatenessCount, s.LatenessSumMs)
	}
}

func TestNothingPendingNeedsNoTimer(t *testing.T) {
	w := newFixture(t, Options{})
	w.idle()
	if at := w.s.wakeAt(); at != entry.Never {
		t.Fatalf("wakes at %d with nothing pending", at)
	}
	w.stage(24 * 3_600_000)
	w.idle()
	day := testNow + 24*3_600_000
	if at := w.s.wakeAt(); at < day-WheelSlotsDefault || at > day {
		t.Fatalf("wakes at %d for a record due %d", at, day)
	}
	if due, ok := w.s.NextDue(); !ok || due != day {
		t.Fatalf("next due %d %v", due, ok)
	}
	w.advance(24 * 3_600_000)
	w.idle()
	if at := w.s.wakeAt(); at != entry.Never {
		t.Fatalf("wakes at %d with nothing pending", at)
	}
	w.check()
}

func TestTicksRoundWakesUp(t *testing.T) {
	w := newFixture(t, Options{TickMs: 50})
	w.stage(120)
	w.idle()
	if at := w.s.wakeAt(); at != testNow+150 {
		t.Fatalf("wakes at +%d", at-testNow)
	}
	w.advance(150)
	w.idle()
	w.check()
}

// The loop sleeps until the due time, delivers, and goes to sleep without a timer.
func TestLoop(t *testing.T) {
	w := newFixture(t, Options{})
	w.must(w.s.Close())
	o := w.s.o
	o.Manual = false
	sent := make(chan UnixMs, 1)
	w.beforeSend = func() { sent <- clock.ToMs(w.clock.Now()) }
	taken := make(chan Offset, 1)
	o.OnNowDone = func(done, _ Offset) { taken <- done }
	s, err := Open(o)
	w.must(err)
	w.s = s
	s.Start()
	w.stage(1000)
	w.commit()
	<-taken
	w.advance(999)
	w.advance(1)
	if at := <-sent; at != testNow+1000 {
		t.Fatalf("delivered at %d", at)
	}
	w.must(s.Close())
	if _, err := s.Step(); !errors.Is(err, ErrClosed) {
		t.Fatalf("err = %v", err)
	}
}
