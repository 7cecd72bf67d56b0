package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	catchUpRecordBytes = 1024
	// residentEvery is the number of records between two samples of the leader's memory.
	residentEvery = 10
)

// runCatchUp measures a steady producer while a restarted follower catches up with the leader.
func (b *bench) runCatchUp(ctx context.Context, t *target) error {
	topic, err := b.newWarmTopic(ctx, t, 1)
	if err != nil {
		return err
	}
	led, err := t.awaitStable(ctx, topic)
	if err != nil {
		return err
	}
	var leader, follower *target
	for id := range led.byNode {
		leader, follower = t.brokers[id-1], t.brokers[id%clusterSize]
	}
	idle := func() error { return wait(ctx, b.length()) }
	usual, _, err := b.steadyDuring(ctx, t, topic, leader, idle)
	if err != nil {
		return err
	}
	if err := follower.Stop(); err != nil {
		return err
	}
	missed := &load.Producer{Values: b.contents(catchUpRecordBytes), Limit: b.cluster.missedMiB << 10}
	if err := fillEvenly(ctx, t, topic, missed); err != nil {
		return err
	}
	flushDisk()
	began := time.Now()
	during, growth, err := b.steadyDuring(ctx, t, topic, leader, func() error {
		if err := follower.start(); err != nil {
			return fmt.Errorf("restart the follower: %w", err)
		}
		_, err := t.awaitStable(ctx, topic)
		return err
	})
	if err != nil {
		return err
	}
	b.recordTime("until in sync", time.Since(began))
	b.recordTime("baseline p99", usual)
	b.recordTime(metricP99, during)
	b.record(metricP99Ratio, during.Seconds()/usual.Seconds(), unitRatio)
	b.recordSize(metricGrowth, growth)
	return nil
}

// steadyDuring produces at trafficRate while do runs. It returns the p99 acknowledgement latency
// and the largest growth of the watched broker's resident memory.
func (b *bench) steadyDuring(
	ctx context.Context, t *target, topic string, watched *target, do func() error,
) (p99 time.Duration, growth int64, err error) {
	cl, err := roundRobinClient(t, topic, fastRetryOpts()...)
	if err != nil {
		return 0, 0, err
	}
	defer cl.Close()
	value := b.contents(trafficBytes)[0]
	if err := cl.ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr(); err != nil {
		return 0, 0, err
	}
	before, err := harness.Resident(watched.Pid())
	if err != nil {
		return 0, 0, err
	}
	var a ackStats
	sent := 0
	err = atTrafficRate(ctx, do, func(due time.Time) {
		cl.Produce(ctx, &kgo.Record{Value: value}, a.since(due))
		sent++
		if sent%residentEvery == 0 {
			// The error can be ignored: if the broker has exited, the records fail.
			now, _ := harness.Resident(watched.Pid())
			growth = max(growth, now-before)
		}
	})
	if err == nil {
		err = cl.Flush(ctx)
	}
	if err != nil || a.failure != nil {
		return 0, 0, cmp.Or(err, a.failure)
	}
	slices.Sort(a.took)
	return load.Quantile(a.took, 0.99), growth, nil
}
