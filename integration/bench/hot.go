package main

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The load of the hot section: many partitions that all get a little.
const (
	hotRate  = 10_000 // records per second in all
	hotBytes = 100
	hotTick  = time.Millisecond
)

// batchCount counts the batches that a client has had acknowledged.
type batchCount struct{ atomic.Int64 }

// OnProduceBatchWritten is the client's hook.
func (c *batchCount) OnProduceBatchWritten(
	kgo.BrokerMetadata, string, int32, kgo.ProduceBatchMetrics,
) {
	c.Add(1)
}

// busyRun puts the load of the hot section on a server. Each broker has to keep every batch.
func (b *bench) runHot(ctx context.Context, t *target, partitions int) error {
	topic, err := b.usedTopic(ctx, t, partitions)
	if err != nil {
		return err
	}
	var batches batchCount
	cl, err := evenClient(t, topic, kgo.WithHooks(&batches))
	if err != nil {
		return err
	}
	defer cl.Close()
	flushDisk()
	if _, err := b.paced(ctx, cl, b.warmUp()); err != nil {
		return err
	}
	batches.Store(0)
	var took []time.Duration
	cpu, err := busiest(t, func() (err error) {
		took, err = b.paced(ctx, cl, b.length())
		return err
	})
	if err != nil {
		return err
	}
	n := float64(batches.Load())
	b.record(metricBatchCPU, cpu.Seconds()/n, unitMicros)
	// A slower server gets fewer and larger batches.
	b.record("batches", n/b.seconds, unitRate)
	b.recordLatency(latesOf(took))
	return t.dropTopic(ctx, topic)
}

// paced sends records at the rate for a while and returns the sorted latencies. It never waits for
// an answer: a slow server gets no rest by being slow.
func (b *bench) paced(
	ctx context.Context, cl *kgo.Client, length time.Duration,
) ([]time.Duration, error) {
	n := int(length.Seconds() * hotRate)
	took := make([]time.Duration, n) // each record writes its own
	values := b.contents(hotBytes)
	var failed struct {
		sync.Mutex
		err error
	}
	tick := time.NewTicker(hotTick)
	defer tick.Stop()
	begun := time.Now()
	for next := 0; next < n; {
		for until := time.Since(begun); next < n; next++ {
			i, due := next, time.Duration(next)*time.Second/hotRate
			if due > until {
				break
			}
			cl.Produce(ctx, &kgo.Record{Value: values[i%len(values)]}, func(_ *kgo.Record, err error) {
				took[i] = time.Since(begun) - due
				if err != nil {
					failed.Lock()
					failed.err = err
					failed.Unlock()
				}
			})
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	if err := cl.Flush(ctx); err != nil {
		return nil, err
	}
	failed.Lock()
	defer failed.Unlock()
	slices.Sort(took)
	return took, failed.err
}
