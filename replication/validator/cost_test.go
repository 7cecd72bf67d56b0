package validator

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestOnlyBatchesBeyondTheirAllowanceAreCharged(t *testing.T) {
	for name, c := range map[string]struct {
		size, headers int
		maxBytes      int64
		charged       bool
	}{
		"small":            {size: 1 << 19, maxBytes: 1 << 20},
		"topic allows it":  {size: 5 << 20, maxBytes: 8 << 20},
		"well compressed":  {size: 2 << 20, maxBytes: 1 << 20, charged: true},
		"many headers":     {headers: 100_000, maxBytes: 1 << 20, charged: true},
		"beyond the limit": {size: InflatedBytesMax, maxBytes: 1 << 20, charged: true},
	} {
		builder := batch.NewBuilder(batch.BuilderOptions{Codec: compression.Zstd}.NoProducer())
		err := builder.Append(batch.RecordFields{Value: make([]byte, c.size), Headers: make([]batch.Header, c.headers)})
		if err != nil {
			t.Fatal(err)
		}
		b, err := builder.Build(nil)
		if err != nil {
			t.Fatal(err)
		}
		now, cfg := clock.NewManual(time.Unix(0, 0)), &metadata.TopicConfig{MaxMessageBytes: c.maxBytes}
		v, limits := New(now), LimitsOf(b, cfg)
		_, release, err := v.Walk(new(batch.Reader), b, cfg, &limits)
		now.Advance(time.Millisecond)
		release()
		now.Advance(time.Hour) // Time outside a slot is free.
		release = v.Inflate(b, limits)
		now.Advance(time.Millisecond)
		release()
		if (err != nil) != (c.size == InflatedBytesMax) || (limits.cost != nil) != c.charged ||
			c.charged && limits.cost.spent != 2*time.Millisecond {
			t.Errorf("%s: cost %v, error %v", name, limits.cost, err)
		}
	}
}

func TestSendersWaitByTheirCostAndTheirNumber(t *testing.T) {
	now := clock.NewManual(time.Unix(0, 0))
	v := New(now)
	var senders sync.WaitGroup
	for i, spent := range []time.Duration{time.Millisecond, time.Millisecond, time.Hour} {
		senders.Go(func() { v.Charge(t.Context(), &Limits{cost: &cost{spent: spent}}, nil) })
		now.WaitArmed(i + 1)
	}
	began := now.Elapsed()
	for i, delay := range []time.Duration{3 * time.Millisecond, 7 * time.Millisecond, delayMax} {
		now.Advance(began + delay - 1 - now.Elapsed())
		before := now.Armed()
		now.Advance(1)
		if before != 3-i || now.Armed() != 2-i {
			t.Fatalf("at %v the waiting senders go from %d to %d", delay, before, now.Armed())
		}
	}
	senders.Wait()
	quit := make(chan struct{})
	close(quit)
	v.Charge(t.Context(), &Limits{cost: &cost{spent: time.Hour}}, quit)
	if n := v.charged.Load(); n != 0 {
		t.Errorf("%d senders are still counted", n)
	}
}

func TestChargedBatchesAreStagedInTurns(t *testing.T) {
	v, first := New(clock.NewManual(time.Unix(0, 0))), &Limits{cost: new(cost)}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if v.AwaitStaging(t.Context(), first) != nil || v.AwaitStaging(ended, &Limits{}) != nil {
		t.Fatal("the first charged batch, or an ordinary batch, had to wait")
	}
	if v.AwaitStaging(ended, &Limits{cost: new(cost)}) == nil {
		t.Error("two charged batches are staged at once")
	}
	v.Charge(ended, first, nil)
	if len(v.staging) != 0 {
		t.Error("the turn has not ended")
	}
}
