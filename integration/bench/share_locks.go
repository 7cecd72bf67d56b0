package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The load of the section about redelivery. A lock outlasts the taking of all records, so that the
// member who waits can get none but those whose locks have run out.
const (
	redeliveryRecords = 200
	redeliveryEvery   = 5 * time.Millisecond
	redeliveryLock    = 3 * time.Second
)

// The load of the section about locked records.
const (
	lockedPartitions = 500
	lockedEach       = 2000 // as many as a partition has locks
	lockedFetch      = 500  // records, as clients ask for
	lockedFor        = time.Hour
)

// redeliveryRun returns how late each record of a new topic has come again.
func (b *bench) runRedelivery(ctx context.Context, t *target) (err error) {
	topic, err := t.newShareTopic(ctx, 1, redeliveryLock)
	if err != nil {
		return err
	}
	g, err := joinShareGroup(t, topic, 1)
	if err != nil {
		return err
	}
	defer g.close()
	if err := errors.Join(b.fill(ctx, t, topic, filling{records: redeliveryRecords, size: shareBytes}),
		g.awaitAssigned(ctx, 1)); err != nil {
		return err
	}
	h, err := joinHolder(ctx, t, topic, 1)
	if err != nil {
		return err
	}
	// Its connection stays: with that its locks would end at once.
	defer func() { err = errors.Join(err, h.conn.Close()) }()
	var asked, answered [redeliveryRecords]time.Time // by offset
	taken, begun := newSeenOnce(1, redeliveryRecords), time.Now()
	for i := range asked {
		if err := wait(ctx, time.Until(begun.Add(time.Duration(i)*redeliveryEvery))); err != nil {
			return err
		}
		asked[i] = time.Now()
		_, err := h.take(1, taken)
		answered[i] = time.Now()
		if took := time.Since(begun); err != nil || took > redeliveryLock {
			return errors.Join(err, fmt.Errorf("%d records were taken in %s", i, took))
		}
	}
	var late []time.Duration
	again := newSeenOnce(1, redeliveryRecords)
	err = g.work(ctx, redeliveryRecords, func(r *kgo.Record) error {
		if err := again.add(r.Partition, r.Offset); err != nil {
			return err
		}
		if after := time.Since(asked[r.Offset]); after < redeliveryLock || r.DeliveryCount() != 2 {
			return fmt.Errorf("offset %d comes for time number %d after %s", r.Offset,
				r.DeliveryCount(), after)
		}
		late = append(late, time.Since(answered[r.Offset])-redeliveryLock)
		return nil
	}, func(int) error { return nil })
	if err != nil {
		return err
	}
	slices.Sort(late)
	b.recordLatency(latesOf(late))
	b.recordTime(metricMax, slices.Max(late))
	return nil
}

// runLocked measures the memory of a server while one member holds the maximum number of record
// locks in every partition.
func (b *bench) runLocked(ctx context.Context, t *target, partitions int) (err error) {
	topic, err := t.newShareTopic(ctx, partitions, lockedFor)
	if err != nil {
		return err
	}
	f := filling{records: partitions * lockedEach, size: shareBytes, evenly: true}
	// A new process: locks would fit unseen into the memory that producing has left.
	if err := errors.Join(b.fill(ctx, t, topic, f), t.Stop()); err != nil {
		return err
	}
	err = errors.Join(t.start(), wait(ctx, b.settle()), b.recordMemory(t, " before locking"))
	if err != nil {
		return err
	}
	h, err := joinHolder(ctx, t, topic, partitions)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, h.conn.Close()) }()
	seen, begun := newSeenOnce(partitions, lockedEach), time.Now()
	for held := 0; held < f.records; {
		n, err := h.take(lockedFetch, seen)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return fmt.Errorf("with %d of %d locked: %w", held, f.records, err)
		}
		held += n
	}
	b.recordTime("time to lock", time.Since(begun))
	err = errors.Join(wait(ctx, b.settle()), b.recordMemory(t, ""))
	// That they can be accepted shows that all were still locked when the memory was read.
	return errors.Join(err, h.acceptAll(lockedEach))
}
