package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
)

// The schedule around a failover. Records become due at a steady rate, so that deliveries are in
// flight when the broker is killed. Shortly afterwards one probe record becomes due in each
// partition, and its arrival shows when that partition delivers again.
const (
	failoverRate   = 2000 // records per second
	failoverLength = 4 * time.Second
	failoverLead   = 3 * time.Second // from the first produce to the first due time
	killAfter      = time.Second     // from the first due time
	probeAfter     = 100 * time.Millisecond
	missingAfter   = time.Minute // from the last due time
	duplicateWait  = time.Second // from the last arrival
)

// arrivals tracks the consumption of the records that become due around a failover.
type arrivals struct {
	// first is the earliest due time. It distinguishes these records from those of an earlier attempt.
	first     int64
	due       []int64 // Unix ms, by record number; the probes come first
	arrived   []time.Time
	partition []int32 // partition, by record number
	unique    int

	duplicates, early int
}

func newArrivals(l dueLoad, first time.Time, partitions int) *arrivals {
	a := &arrivals{first: first.UnixMilli()}
	a.due = slices.Repeat([]int64{first.Add(killAfter + probeAfter).UnixMilli()}, partitions)
	for i := range l.records {
		a.due = append(a.due, load.DueTime(a.first, i, l.rate))
	}
	a.arrived, a.partition = make([]time.Time, len(a.due)), make([]int32, len(a.due))
	return a
}

// producer returns a producer for the records. Each value holds a.first and the record's number.
func (a *arrivals) producer() *load.Producer {
	next := 0
	p := &load.Producer{Limit: len(a.due), Headers: func() headerList {
		next++
		return load.DueHeader(a.due[next-1])
	}}
	for i := range a.due {
		value := make([]byte, scheduleBytes)
		binary.BigEndian.PutUint64(value, uint64(a.first))
		binary.BigEndian.PutUint64(value[8:], uint64(i))
		p.Values = append(p.Values, value)
	}
	return p
}

func (a *arrivals) observe(r *kgo.Record, now time.Time) {
	if int64(binary.BigEndian.Uint64(r.Value)) != a.first {
		// This may be a record of the backlog, which is not due for at least an hour.
		if _, err := lateness(r, now); err != nil && len(r.Headers) > 0 {
			a.early++
		}
		return
	}
	i := binary.BigEndian.Uint64(r.Value[8:])
	if now.UnixMilli() < a.due[i] {
		a.early++
	}
	if !a.arrived[i].IsZero() {
		a.duplicates++
		return
	}
	a.arrived[i], a.partition[i] = now, r.Partition
	a.unique++
}

// read consumes until all records have arrived and duplicateWait has passed, or until the missing
// records count as lost.
func (a *arrivals) read(ctx context.Context, cl *kgo.Client) error {
	end := time.UnixMilli(slices.Max(a.due)).Add(missingAfter)
	for time.Now().Before(end) && ctx.Err() == nil {
		poll, cancel := context.WithDeadline(ctx, end)
		fetches := cl.PollFetches(poll)
		cancel()
		now, before := time.Now(), a.unique
		if err := fetches.Err(); err != nil && !errors.Is(err, context.DeadlineExceeded) {
			return fmt.Errorf("read %d of %d: %w", a.unique, len(a.due), err)
		}
		fetches.EachRecord(func(r *kgo.Record) { a.observe(r, now) })
		if before < a.unique && a.unique == len(a.due) {
			end = now.Add(duplicateWait)
		}
	}
	return ctx.Err()
}

// runPendingFailover kills a leader while some records become due and many more are pending.
func (b *bench) runPendingFailover(ctx context.Context, t *target) error {
	s := b.cluster
	topic, err := b.newWarmTopic(ctx, t, s.partitions)
	if err != nil {
		return err
	}
	waiting := &load.Producer{Values: b.contents(scheduleBytes), Headers: dueAhead(), Limit: s.pending}
	if err := fillEvenly(ctx, t, topic, waiting); err != nil {
		return err
	}
	if err := b.awaitPending(ctx, t, s.pending); err != nil {
		return err
	}
	flushDisk()
	l := dueLoad{
		records: int(failoverRate * failoverLength.Seconds()), rate: failoverRate, lead: failoverLead,
	}
	a, err := retryOverrun(l, func(l dueLoad) (*arrivals, error) {
		a := newArrivals(l, time.Now().Add(l.lead), s.partitions)
		if err := fillEvenly(ctx, t, topic, a.producer()); err != nil {
			return nil, err
		}
		if by := time.Since(time.UnixMilli(a.first)); by > 0 {
			return nil, overrun{by}
		}
		return a, nil
	})
	if err != nil {
		return err
	}
	return b.killAmidDeliveries(ctx, t, topic, a)
}

// killAmidDeliveries kills a leader on schedule, and records the time until its partitions deliver
// again and the numbers of lost, duplicated and early records.
func (b *bench) killAmidDeliveries(
	ctx context.Context, t *target, topic string, a *arrivals,
) error {
	const fetchWait = 50 * time.Millisecond // A moved partition joins only the next fetch.
	l, err := t.awaitStable(ctx, topic)
	if err != nil {
		return err
	}
	node, err := l.victim(false)
	if err != nil {
		return err
	}
	cl, err := t.client(fastRetryOpts(kgo.ConsumeTopics(topic), kgo.FetchMaxWait(fetchWait),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	read := make(chan error, 1)
	// The goroutine ends at its deadline or with ctx, and is awaited below.
	go func() { read <- a.read(ctx, cl) }()
	planned := time.UnixMilli(a.first).Add(killAfter)
	err = wait(ctx, time.Until(planned))
	killed := time.Now()
	t.brokers[node-1].Kill()
	if err = errors.Join(err, <-read); err != nil {
		return err
	}
	if by := killed.Sub(planned); by >= probeAfter {
		return fmt.Errorf("the kill was %s late and missed the probes: the machine is too busy", by)
	}
	var took time.Duration
	for i, arrived := range a.arrived[:b.cluster.partitions] {
		if arrived.IsZero() {
			took = max(took, time.Since(killed))
		} else if slices.Contains(l.byNode[node], a.partition[i]) {
			took = max(took, arrived.Sub(killed))
		}
	}
	left := &target{brokers: slices.Delete(slices.Clone(t.brokers), int(node-1), int(node))}
	pending, err := left.pending()
	b.recordTime(metricDelivered, took)
	b.recordCount(metricLost, len(a.due)-a.unique+max(0, b.cluster.pending-int(pending)))
	b.recordCount(metricDuplicated, a.duplicates)
	b.recordCount(metricEarly, a.early)
	return err
}
