package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
)

// scatteredCopies is the disk space that a scattered row sets aside, in multiples of its values.
const scatteredCopies = 4

// scatteredCase is a number of reminders, and how many of them fall due during the run.
type scatteredCase struct{ records, soon int }

// deviceCounters holds the cumulative counters of a block device.
type deviceCounters struct{ reads, readBytes, writtenBytes float64 }

// runScattered loads reminders, restarts the server with a cold cache, and measures the lateness
// of those that fall due.
func (b *bench) runScattered(ctx context.Context, t *target, c scatteredCase) error {
	const stopTime = time.Second // allowed for the shutdown
	lead, payload := b.reminders.lead, float64(c.records)*load.ScatterBytes
	if free, err := freeBytes(t.dir); err != nil {
		return err
	} else if need := scatteredCopies * payload; float64(free) < need {
		return fmt.Errorf("%w: it needs Linux and %.1f GB of free space", errSkipped, need/1e9)
	}
	s := load.NewScatter(c.records, c.soon, b.reminders.dueRate, load.ScatterBytes)
	l, err := b.loadInTime(ctx, t, timedLoad{
		records: c.records, partitions: load.ScatterPartitions,
		gap: stopTime + lead, gapMin: stopTime + lead/2,
		generator: func(first time.Time) func(int, *kgo.Record) {
			s.First = first.UnixMilli()
			return s.Prepare
		},
	})
	if err != nil {
		return err
	}
	b.record("load rate", float64(c.records)/l.indexed.Seconds(), unitRate)
	b.record("load rate with sorting", float64(c.records)/l.took.Seconds(), unitRate)
	start := l.first.Add(-lead)
	if err := wait(ctx, time.Until(start)-stopTime); err != nil {
		return err
	}
	if err := errors.Join(b.recordPeak(t, " of the load"), t.Stop()); err != nil {
		return err
	}
	flushDisk()
	space, err := t.diskBytes()
	b.record("disk space per payload byte", float64(space)/payload, unitRatio)
	if now, ok := readDevice(t.dir); ok {
		written := now.writtenBytes - l.before.writtenBytes
		b.record("bytes written per payload byte", written/payload, unitRatio)
	}
	if err := errors.Join(err, evictFromCache(t.dir), wait(ctx, time.Until(start))); err != nil {
		return err
	}
	return b.deliverScattered(ctx, t, l, c, s)
}

// deliverScattered starts the server and consumes the records that fall due. It counts the disk's
// reads from before the start, so that they include all reading ahead.
func (b *bench) deliverScattered(
	ctx context.Context, t *target, l loaded, c scatteredCase, s *load.Scatter,
) error {
	cold, hasDevice := readDevice(t.dir)
	b.recordTime("lead", time.Until(l.first))
	if err := t.start(); err != nil {
		return err
	}
	if time.Until(l.first) <= 0 {
		return errors.New("the server was not ready at the first due time: raise -lead or -load-time")
	}
	ready, _ := readDevice(t.dir)
	late, err := readLateness(ctx, t, l.topic, c.soon,
		checkNumbered(c.records, func(i int) (int64, []byte) { return s.Due(i), s.Value(i) }))
	if err != nil {
		return err
	}
	end, _ := readDevice(t.dir)
	used, err := t.procUsage()
	b.recordLatency(late)
	b.recordTime(metricMax, late.max)
	b.recordCPU(used, float64(c.soon))
	if delivered := float64(c.soon) * load.ScatterBytes; hasDevice {
		b.record(metricReads, (end.reads-cold.reads)/float64(c.soon), unitRatio)
		b.record(metricReadBytes, (end.readBytes-cold.readBytes)/delivered, unitRatio)
		b.recordSize("read until ready", int64(ready.readBytes-cold.readBytes))
		written := end.writtenBytes - cold.writtenBytes
		b.record("bytes written per byte delivered", written/delivered, unitRatio)
	}
	return errors.Join(err, b.recordPeak(t, ""),
		b.checkCounts(ctx, t, l.topic, c.soon, load.ScatterPartitions+c.records-c.soon))
}
