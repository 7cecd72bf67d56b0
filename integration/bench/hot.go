package main

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Parameters of the hot partitions workload, in which many partitions each receive a few records.
const (
	hotRate  = 10_000 // records per second, over all partitions
	hotBytes = 100
	hotTick  = time.Millisecond
)

// batchCount counts a client's acknowledged batches.
type batchCount struct{ atomic.Int64 }

// OnProduceBatchWritten implements kgo.HookProduceBatchWritten.
func (c *batchCount) OnProduceBatchWritten(
	kgo.BrokerMetadata, string, int32, kgo.ProduceBatchMetrics,
) {
	c.Add(1)
}

// runHot measures produce latency and CPU time while all partitions are written to at once. Every
// broker stores every batch, so the busiest broker's CPU time is divided by all batches.
func (b *bench) runHot(ctx context.Context, t *target, partitions int) error {
	topic, err := b.newWarmTopic(ctx, t, partitions)
	if err != nil {
		return err
	}
	var batches batchCount
	cl, err := roundRobinClient(t, topic, kgo.WithHooks(&batches))
	if err != nil {
		return err
	}
	defer cl.Close()
	flushDisk()
	if _, err := b.producePaced(ctx, cl, b.warmUp()); err != nil {
		return err
	}
	batches.Store(0)
	var took []time.Duration
	cpu, err := busiestCPU(t, func() (err error) {
		took, err = b.producePaced(ctx, cl, b.length())
		return err
	})
	if err != nil {
		return err
	}
	n := float64(batches.Load())
	b.record(metricBatchCPU, cpu.Seconds()/n, unitMicros)
	// A slower server gets fewer and larger batches.
	b.record("batches", n/b.seconds, unitRate)
	b.recordLatency(summarize(took))
	return t.deleteTopic(ctx, topic)
}

// producePaced sends hotRate records per second and returns the sorted latencies. To avoid
// coordinated omission, it does not wait for responses and measures from each record's planned send
// time.
func (b *bench) producePaced(
	ctx context.Context, cl *kgo.Client, length time.Duration,
) ([]time.Duration, error) {
	n := int(length.Seconds() * hotRate)
	took := make([]time.Duration, n) // Each callback writes only its own element.
	values := b.contents(hotBytes)
	var failed struct {
		sync.Mutex
		err error
	}
	tick := time.NewTicker(hotTick)
	defer tick.Stop()
	began := time.Now()
	for next := 0; next < n; {
		for until := time.Since(began); next < n; next++ {
			i, due := next, time.Duration(next)*time.Second/hotRate
			if due > until {
				break
			}
			cl.Produce(ctx, &kgo.Record{Value: values[i%len(values)]}, func(_ *kgo.Record, err error) {
				took[i] = time.Since(began) - due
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
