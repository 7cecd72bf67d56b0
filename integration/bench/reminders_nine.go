package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
	"github.com/chronosdb/chronosdb/log/batch"
)

// The timers of the other topic: how many fall due per second, and their delay.
const (
	otherTimerRate  = 200
	otherTimerDelay = 500 * time.Millisecond
)

// nineCase describes records that are all due at the same instant.
type nineCase struct {
	partitions int
	crons      bool // daily crons with IDs, instead of plain delays
}

func (c nineCase) generator(due time.Time) func(int, *kgo.Record) {
	once := load.DueHeader(due.UnixMilli())
	hour, minute, second := due.UTC().Clock()
	daily := fmt.Appendf(nil, "%d %d %d * * *", second, minute, hour)
	return func(i int, r *kgo.Record) {
		r.Headers = once
		if c.crons {
			r.Headers = headerList{
				{Key: batch.HeaderScheduleCron, Value: daily}, {Key: headerID, Value: load.RecordID(uint64(i))},
			}
		}
	}
}

// runNineOClock measures the delivery rate and the memory of a burst, and the lateness of another
// topic's timers during it. The CPU time counts until the server is idle again.
func (b *bench) runNineOClock(ctx context.Context, t *target, c nineCase) error {
	records, values := b.reminders.crons, b.contents(scheduleBytes)
	l, err := b.loadInTime(ctx, t, timedLoad{
		records: records, partitions: c.partitions, gap: burstQuiet + b.warmUp(), gapMin: burstQuiet,
		generator: c.generator,
	})
	if err != nil {
		return err
	}
	err = errors.Join(wait(ctx, time.Until(l.first)-burstQuiet), b.recordPeak(t, " before the burst"))
	if err != nil {
		return err
	}
	before, err := t.procUsage()
	if err != nil {
		return err
	}
	timers, err := startDelayedTraffic(ctx, t, otherTimerRate, otherTimerDelay)
	if err != nil {
		return err
	}
	late, err := readLateness(ctx, t, l.topic, records, checkNumbered(records,
		func(i int) (int64, []byte) { return l.first.UnixMilli(), values[i%len(values)] }))
	if err != nil {
		return errors.Join(err, timers.abandon())
	}
	m, err := timers.end()
	if err != nil {
		return err
	}
	during, ok := between(m.Received, l.first, l.first.Add(late.max+time.Second/otherTimerRate))
	if !ok {
		return errors.New("no timer of the other topic was due during the burst")
	}
	idleErr := awaitIdleCPU(ctx, t)
	after, err := t.procUsage()
	b.record(metricRate, late.rate(), unitRate)
	b.recordCPU(after.minus(before), float64(records))
	b.recordTime(metricMax, late.max)
	b.recordTime(metricOtherTimer, during.p99)
	pending := c.partitions
	if c.crons {
		pending += records // Each is due again tomorrow.
	}
	return errors.Join(idleErr, err, m.check(), b.checkCounts(ctx, t, l.topic, records, pending),
		b.recordPeak(t, ""))
}
