package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// consumeRates are about the records that a consumer reads in a second: a work has as many as it
// reads in the length of a run.
var consumeRates = map[int]float64{1024: 500_000, 100: 2_000_000}

// runConsume measures one consumer that reads values of the given size from the page cache.
func (b *bench) runConsume(ctx context.Context, t *target, size int) (err error) {
	records := int(consumeRates[size] * b.seconds)
	if t.brokers != nil { // Three replicas take long to write.
		records /= 2
	}
	var s sample
	switch t.kind {
	case kindNATS:
		s, err = b.natsConsume(ctx, t, size)
	case kindDrop:
		s, err = consumeRun(ctx, t, cannedTopic(size), records)
	default:
		s, err = b.fillAndConsume(ctx, t, size, records)
	}
	b.recordThroughput(s)
	return err
}

// fillAndConsume measures the second reading of a new topic.
func (b *bench) fillAndConsume(ctx context.Context, t *target, size, records int) (sample, error) {
	topic, err := t.newTopic(ctx, topicSpec{partitions: 1, schedules: true, forever: true})
	if err != nil {
		return sample{}, err
	}
	if err := b.fill(ctx, t, topic, filling{records: records, size: size}); err != nil {
		return sample{}, err
	}
	flushDisk()
	if _, err := consumeRun(ctx, t, topic, records); err != nil {
		return sample{}, fmt.Errorf("warm the page cache: %w", err)
	}
	s, err := consumeRun(ctx, t, topic, records)
	return s, errors.Join(err, t.dropTopic(ctx, topic))
}

// consumeRun reads that many records once; it counts from the first record on, so that connecting
// does not.
func consumeRun(ctx context.Context, t *target, topic string, records int) (sample, error) {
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
	var begun time.Time
	read, first := 0, 0
	for read < records {
		fetches := cl.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return sample{}, fmt.Errorf("read %d of %d: %w", read, records, err)
		}
		read += fetches.NumRecords()
		if begun.IsZero() {
			begun, first = time.Now(), read
		}
	}
	s := sample{records: float64(read - first), elapsed: time.Since(begun)}
	after, err := t.usage()
	s.used = after.minus(before)
	return s, err
}
