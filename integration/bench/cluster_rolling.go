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

// rollingPartitions get the ordinary rate between them while brokers restart.
const rollingPartitions = 100

// rollingRun stops and starts each broker beside a steady producer.
func (b *bench) rollingRun(ctx context.Context, t *target) error {
	topic, err := b.usedTopic(ctx, t, rollingPartitions)
	if err != nil {
		return err
	}
	cl, err := evenClient(t, topic, quickClient()...)
	if err != nil {
		return err
	}
	defer cl.Close()
	value := b.contents(trafficBytes)[0]
	if err := cl.ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr(); err != nil {
		return err
	}
	var a answers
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

// atTrafficRate calls send at the ordinary rate while do runs.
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

// restartEach goes on to the next broker once the cluster has settled. It returns the longest time
// from SIGTERM to an exit.
func (b *bench) restartEach(
	ctx context.Context, t *target, topic string,
) (stopping time.Duration, err error) {
	for i, n := range t.brokers {
		if err := wait(ctx, b.warmUp()); err != nil {
			return 0, err
		}
		begun := time.Now()
		if err := n.Stop(); err != nil {
			return 0, fmt.Errorf("stop node %d: %w", i+1, err)
		}
		stopping = max(stopping, time.Since(begun))
		if err := n.start(); err != nil {
			return 0, fmt.Errorf("start node %d again: %w", i+1, err)
		}
		if _, err := t.awaitSettled(ctx, topic); err != nil {
			return 0, err
		}
	}
	return stopping, wait(ctx, b.warmUp())
}
