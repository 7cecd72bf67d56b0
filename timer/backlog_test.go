package timer

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// busyIndex lets a test simulate a compaction backlog.
type busyIndex struct {
	index.Index
	behind bool
}

func (i *busyIndex) IsBehind() bool { return i.behind }

// During a compaction backlog, tailing is throttled but due records are delivered on time.
func TestIndexBacklogDoesNotDelayDeliveries(t *testing.T) {
	w := newFixture(t, Options{})
	busy := &busyIndex{Index: w.index, behind: true}
	w.s.index = busy
	const many = 1000
	pause := UnixMs(many * tailPace / time.Millisecond)
	w.stage(slices.Repeat([]UnixMs{10}, many)...)
	w.idle()
	w.stage(5, 5000)
	w.idle()
	if got := w.s.Pending(); got != many {
		t.Fatalf("%d pending: the second batch was not throttled", got)
	}
	w.advance(10)
	w.idle()
	if got := len(w.delivered()); got != many {
		t.Fatalf("%d delivered, want those that are due", got)
	}
	if left := w.s.wakeAt() - clock.ToMs(w.clock.Now()); left < 1 || left > pause {
		t.Fatalf("the next step is in %d ms, want one when the next batch may be taken", left)
	}
	w.advance(2 * pause) // The deliveries count as index operations too.
	w.idle()
	w.check()
	w.checkIndex()
}

// A compaction backlog does not delay a low rate of due-now records and operator commands.
func TestIndexBacklogDoesNotThrottleSlowProducers(t *testing.T) {
	w := newFixture(t, Options{})
	w.s.index = &busyIndex{Index: w.index, behind: true}
	began := w.clock.Now()
	const requests = 50
	for range requests {
		w.stage(0)
		missing := entry.Key{Due: 1, Epoch: 99}
		last, _ := w.operate(staging.Command{Op: staging.OpCancel, Key: missing})
		for w.idle(); w.s.NowDone() < w.staging.End() || w.outcomes(last) == nil; w.idle() {
			w.advance(1)
		}
	}
	if took := w.clock.Now().Sub(began); took > requests*time.Millisecond/5 {
		t.Fatalf("%d requests waited for %v", requests, took)
	}
}

// A producer overflows the fence during a compaction backlog. An indexed record with an ID must
// still be delivered on time.
func TestIndexBacklogDoesNotBlockRecordsWithIDs(t *testing.T) {
	testenv.Slow(t)
	w := newFixture(t, Options{})
	now := clock.ToMs(w.clock.Now())
	named := func(due UnixMs, id string) clientRecord {
		return clientRecord{Value: id, Headers: []batch.Header{
			tsHeader(due), header(batch.HeaderScheduleID, id),
		}}
	}
	w.stageWith(now, named(now+100, "early"))
	w.idle()
	w.s.index = &busyIndex{Index: w.index, behind: true}
	w.s.step.tailAt = w.clock.Elapsed() + time.Hour
	ids := make([]uint64, fenceMax+1)
	for i := range ids {
		ids[i] = uint64(i)
	}
	w.stageWith(now, named(now+5000, "late"))
	w.s.Fence(w.staging.End(), ids)
	w.advance(100)
	w.idle()
	if got := len(w.delivered()); got != 1 {
		t.Fatalf("%d delivered, want the one that is due", got)
	}
}

func TestUpdateIndexDoesNotWaitForAStepBeyondItsDeadline(t *testing.T) {
	w := newFixture(t, Options{})
	w.stage(5000)
	w.commit()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
	defer cancel()
	lockorder.Detached(w.s.step.Lock)
	result := make(chan error, 1)
	go func() { result <- w.s.UpdateIndex(ctx, "") }()
	select {
	case err := <-result:
		if !errors.Is(err, ErrIndexBehind) {
			t.Errorf("got %v, want ErrIndexBehind", err)
		}
	case <-time.After(testenv.Patience):
		t.Error("UpdateIndex still waits for the step")
	}
	lockorder.Detached(w.s.step.Unlock)
	if err := w.s.UpdateIndex(t.Context(), ""); err != nil || w.s.Pending() != 1 {
		t.Errorf("after the step, %d records are pending: %v", w.s.Pending(), err)
	}
}
