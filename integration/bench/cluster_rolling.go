package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// rollingPartitions is the number of partitions that share the traffic during a rolling restart.
const rollingPartitions = 100

// runRollingRestart restarts each broker in turn while a producer sends at a steady rate.
func (b *bench) runRollingRestart(ctx context.Context, t *target) error {
	topic, err := b.newWarmTopic(ctx, t, rollingPartitions)
	if err != nil {
		return err
	}
	cl, err := roundRobinClient(t, topic, fastRetryOpts()...)
	if err != nil {
		return err
	}
	defer cl.Close()
	value := b.contents(trafficBytes)[0]
	if err := cl.ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr(); err != nil {
		return err
	}
	var a ackStats
	var stopping time.Duration
	err = atTrafficRate(ctx, func() (err error) {
		stopping, err = b.restartEach(ctx, t, topic)
		return err
	}, func(due time.Time) { cl.Produce(ctx, &kgo.Record{Value: value}, a.since(due)) })
	if err != nil {
		return err
	}
	if err := cl.Flush(ctx); err != nil {
		return err
	}
	if a.failure != nil {
		fmt.Fprintf(os.Stderr, "a record failed during the restarts: %v\n", a.failure)
	}
	b.recordCount(metricFailed, a.failed)
	b.recordTime(metricPause, slices.Max(a.took))
	b.recordTime("longest stop", stopping)
	return nil
}

// atTrafficRate calls send trafficRate times per second while do runs.
func atTrafficRate(ctx context.Context, do func() error, send func(due time.Time)) error {
	var producer sync.WaitGroup
	defer producer.Wait()
	load, stop := context.WithCancel(ctx)
	defer stop()
	// stop ends this goroutine.
	producer.Go(func() {
		const step = time.Second / trafficRate
		for next := time.Now(); wait(load, time.Until(next)) == nil; next = next.Add(step) {
			send(next)
		}
	})
	return do()
}

// restartEach restarts the brokers one at a time, and waits for a stable cluster after each. It
// returns the longest time from SIGTERM to exit.
func (b *bench) restartEach(
	ctx context.Context, t *target, topic string,
) (stopping time.Duration, err error) {
	for i, n := range t.brokers {
		if err := wait(ctx, b.warmUp()); err != nil {
			return 0, err
		}
		began := time.Now()
		if err := n.Stop(); err != nil {
			return 0, fmt.Errorf("stop node %d: %w", i+1, err)
		}
		stopping = max(stopping, time.Since(began))
		if err := n.start(); err != nil {
			return 0, fmt.Errorf("restart node %d: %w", i+1, err)
		}
		if _, err := t.awaitStable(ctx, topic); err != nil {
			return 0, err
		}
	}
	return stopping, wait(ctx, b.warmUp())
}
