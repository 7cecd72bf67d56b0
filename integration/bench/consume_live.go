package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// These workloads read a log as applications do: while it is written, or after the page cache has
// lost it.

const (
	metricProduced = "producer's rate"

	// livePartitions and liveBytes describe the topics of these workloads.
	livePartitions, liveBytes = 8, 1024
)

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

// runColdCatchUp measures a consumer that reads a backlog from the disk, and the latency of a
// producer that writes to the same topic meanwhile.
func (b *bench) runColdCatchUp(ctx context.Context, t *target) error {
	return withLiveTopic(ctx, t, func(topic string) error {
		const expected = 600_000 // records per second
		f := fillSpec{records: int(expected * b.seconds), size: liveBytes, evenly: true}
		if err := b.fill(ctx, t, topic, f); err != nil {
			return err
		}
		if t.kind == kindChronos { // It has a cache of its own.
			if err := cmp.Or(t.Stop(), t.start()); err != nil {
				return err
			}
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
