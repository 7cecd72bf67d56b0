package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// consumeRecords is the size of the topic for each second of a run, by value size.
var consumeRecords = map[int]float64{1024: 200_000, 100: 800_000}

// runConsume measures a consumer of values of the given size that have been read before, so that a
// server can have them in the page cache.
func (b *bench) runConsume(ctx context.Context, t *target, size int) (err error) {
	records := int(consumeRecords[size] * b.seconds)
	if t.brokers != nil { // Three replicas take long to write.
		records /= 2
	}
	var s sample
	if t.kind == kindDrop {
		s, err = b.consumeRepeatedly(ctx, t, cannedTopic(size), records)
	} else {
		s, err = b.fillAndConsume(ctx, t, size, records)
	}
	b.recordThroughput(s)
	return err
}

// fillAndConsume fills a new topic, warms the page cache, and measures further reads.
func (b *bench) fillAndConsume(ctx context.Context, t *target, size, records int) (sample, error) {
	topic, err := t.newTopic(ctx, topicSpec{partitions: 1, schedules: true, forever: true})
	if err != nil {
		return sample{}, err
	}
	if err := b.fill(ctx, t, topic, fillSpec{records: records, size: size}); err != nil {
		return sample{}, err
	}
	flushDisk()
	if err := warmPageCache(ctx, t, topic, records); err != nil {
		return sample{}, err
	}
	s, err := b.consumeRepeatedly(ctx, t, topic, records)
	return s, errors.Join(err, t.deleteTopic(ctx, topic))
}

// warmPageCache reads a topic until the page cache has it. That takes two reads for chronos, whose
// first consumer bypasses the page cache.
func warmPageCache(ctx context.Context, t *target, topic string, records int) error {
	_, err := consume(ctx, t, topic, records)
	if err == nil && t.kind == kindChronos {
		_, err = consume(ctx, t, topic, records)
	}
	if err != nil {
		return fmt.Errorf("warm the page cache: %w", err)
	}
	return nil
}

// consumeRepeatedly reads a topic with one new consumer after another, for the length of a run.
func (b *bench) consumeRepeatedly(
	ctx context.Context, t *target, topic string, records int,
) (all sample, _ error) {
	before, err := t.usage()
	for began := time.Now(); err == nil && time.Since(began) < b.length(); {
		var s sample
		s, err = consume(ctx, t, topic, records)
		all.records, all.elapsed = all.records+s.records, all.elapsed+s.elapsed
	}
	after, afterErr := t.usage()
	all.used = after.minus(before)
	return all, errors.Join(err, afterErr)
}

// consume reads the given number of records from the start of a topic. Timing starts after the
// first fetch, which excludes the connection setup.
func consume(ctx context.Context, t *target, topic string, records int) (sample, error) {
	cl, err := t.client(kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return sample{}, err
	}
	defer cl.Close()
	before, err := t.usage()
	if err != nil {
		return sample{}, err
	}
	var began time.Time
	read, first := 0, 0
	for read < records {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return sample{}, fmt.Errorf("read %d of %d: %w", read, records, err)
		}
		read += fetches.NumRecords()
		if began.IsZero() {
			began, first = time.Now(), read
		}
	}
	s := sample{records: float64(read - first), elapsed: time.Since(began)}
	after, err := t.usage()
	s.used = after.minus(before)
	return s, err
}
