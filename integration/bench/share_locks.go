package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Parameters of runRedelivery. The lock lasts longer than it takes to acquire all records, so the
// second member can receive only records whose locks have expired.
const (
	redeliveryRecords = 200
	redeliveryEvery   = 5 * time.Millisecond
	redeliveryLock    = 3 * time.Second
)

// Parameters of runLocked.
const (
	lockedPartitions  = 500
	locksPerPartition = 2000 // the lock limit of a partition
	lockedFetch       = 500  // records per fetch, as in common clients
	lockedFor         = time.Hour
)

// runRedelivery measures the time from the expiry of a lock until another member receives the
// record. It assumes that a lock starts when the holder receives the response, which is slightly
// late. It fails if a record is redelivered before its lock can have expired.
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
	if err := errors.Join(b.fill(ctx, t, topic, fillSpec{
		records: redeliveryRecords, size: shareBytes,
	}),
		g.awaitAssigned(ctx, 1)); err != nil {
		return err
	}
	h, err := joinHolder(ctx, t, topic, 1)
	if err != nil {
		return err
	}
	// Keep the connection open, because closing it would release the locks.
	defer func() { err = errors.Join(err, h.conn.Close()) }()
	var requested, responded [redeliveryRecords]time.Time // by offset
	taken, began := newSeenOnce(1, redeliveryRecords), time.Now()
	for i := range requested {
		if err := wait(ctx, time.Until(began.Add(time.Duration(i)*redeliveryEvery))); err != nil {
			return err
		}
		requested[i] = time.Now()
		_, err := h.acquire(1, taken)
		responded[i] = time.Now()
		if took := time.Since(began); err != nil || took > redeliveryLock {
			return errors.Join(err, fmt.Errorf("acquired only %d records in %s", i, took))
		}
	}
	var late []time.Duration
	redelivered := newSeenOnce(1, redeliveryRecords)
	err = g.consume(ctx, redeliveryRecords, func(r *kgo.Record) error {
		if err := redelivered.add(r.Partition, r.Offset); err != nil {
			return err
		}
		if after := time.Since(requested[r.Offset]); after < redeliveryLock || r.DeliveryCount() != 2 {
			return fmt.Errorf("offset %d arrived with delivery count %d after %s", r.Offset,
				r.DeliveryCount(), after)
		}
		late = append(late, time.Since(responded[r.Offset])-redeliveryLock)
		return nil
	}, func(int) error { return nil })
	if err != nil {
		return err
	}
	slices.Sort(late)
	b.recordLatency(summarize(late))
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
	f := fillSpec{records: partitions * locksPerPartition, size: shareBytes, evenly: true}
	// Restart the server. Otherwise the locks would reuse memory left from producing and not show up.
	if err := errors.Join(b.fill(ctx, t, topic, f), t.Stop()); err != nil {
		return err
	}
	err = errors.Join(t.start(), wait(ctx, b.settleTime()), b.recordMemory(t, " before locking"))
	if err != nil {
		return err
	}
	h, err := joinHolder(ctx, t, topic, partitions)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, h.conn.Close()) }()
	seen, began := newSeenOnce(partitions, locksPerPartition), time.Now()
	for held := 0; held < f.records; {
		n, err := h.acquire(lockedFetch, seen)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return fmt.Errorf("with %d of %d locked: %w", held, f.records, err)
		}
		held += n
	}
	b.recordTime("time to lock", time.Since(began))
	err = errors.Join(wait(ctx, b.settleTime()), b.recordMemory(t, ""))
	// Accepting the records proves that all were still locked when the memory was read.
	return errors.Join(err, h.acceptAll(locksPerPartition))
}
