package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// These workloads read a log as applications do: while it is written, just afterwards, or after the
// page cache has lost it.

const (
	metricProduced = "producer's rate"

	// livePartitions and liveBytes describe the topics of these workloads.
	livePartitions, liveBytes = 8, 1024
)

// The records per second that a consumer is expected to read from memory and from a cold disk.
const warmRate, coldRate = 900_000, 600_000

// backlogFill returns records that take the length of a run to read at the given rate.
func (b *bench) backlogFill(rate float64) fillSpec {
	return fillSpec{records: int(rate * b.seconds), size: liveBytes, evenly: true}
}

// withLiveTopic calls run with a new topic, and deletes the topic afterwards.
func withLiveTopic(ctx context.Context, t *target, run func(topic string) error) error {
	topic, err := t.newTopic(ctx, topicSpec{partitions: livePartitions, schedules: true})
	if err != nil {
		return err
	}
	return errors.Join(run(topic), t.deleteTopic(ctx, topic))
}

// runTogether measures a producer at full speed together with a consumer of its records. The run
// ends when the consumer has read them all, so a consumer that falls behind lowers the rate.
func (b *bench) runTogether(ctx context.Context, t *target) error {
	return withLiveTopic(ctx, t, func(topic string) error {
		consumer, err := t.client(kgo.ConsumeTopics(topic),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
		if err != nil {
			return err
		}
		defer consumer.Close()
		flushDisk()
		p, err := b.startProducing(ctx, t, topic, plainCase(liveBytes, livePartitions))
		if err != nil {
			return err
		}
		defer p.Client.Close()
		began := time.Now()
		before, err := t.usage()
		read := -int64(livePartitions) // startProducing writes these first.
		readWhile := func(more func() bool) {
			for err == nil && more() {
				fetches := consumer.PollFetches(ctx)
				read, err = read+int64(fetches.NumRecords()), fetches.Err()
			}
		}
		readWhile(func() bool { return time.Since(began) < b.length() })
		err = errors.Join(err, p.Finish(ctx))
		b.record(metricProduced, float64(p.Acked())/time.Since(began).Seconds(), unitRate)
		readWhile(func() bool { return read < p.Acked() })
		s := sample{records: float64(read), elapsed: time.Since(began)}
		after, afterErr := t.usage()
		s.used = after.minus(before)
		b.recordThroughput(s)
		return errors.Join(err, afterErr)
	})
}

// runJustWritten measures the first consumer of a backlog, which starts as soon as the producer has
// finished.
func (b *bench) runJustWritten(ctx context.Context, t *target) error {
	return withLiveTopic(ctx, t, func(topic string) error {
		f := b.backlogFill(warmRate)
		if err := b.fill(ctx, t, topic, f); err != nil {
			return err
		}
		s, err := consume(ctx, t, topic, f.records)
		b.recordThroughput(s)
		return err
	})
}

// runColdCatchUp measures a consumer that reads a backlog from the disk, and the latency of a
// producer that writes to the same topic meanwhile.
func (b *bench) runColdCatchUp(ctx context.Context, t *target) error {
	return withLiveTopic(ctx, t, func(topic string) error {
		f := b.backlogFill(coldRate)
		if err := b.fill(ctx, t, topic, f); err != nil {
			return err
		}
		flushDisk()
		if err := evictFromCache(t.dir); err != nil {
			return fmt.Errorf("empty the page cache: %w", err)
		}
		var s sample
		p99, _, err := b.steadyDuring(ctx, t, topic, t, func() (err error) {
			s, err = consume(ctx, t, topic, f.records)
			return err
		})
		b.recordThroughput(s)
		b.recordTime(metricAckP99, p99)
		return err
	})
}
