package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// What becomes due around a death: records at a steady rate, so that deliveries are under way, and
// soon after it a probe in each partition, which shows when that one delivers again.
const (
	aroundRate   = 2000 // a second
	aroundLength = 4 * time.Second
	aroundLead   = 3 * time.Second // from the first that is produced to the first that is due
	deathAfter   = time.Second     // the first is due
	probeAfter   = 100 * time.Millisecond
	missingAfter = time.Minute // the last is due
	doubleWithin = time.Second // of the last arrival
)

// arrivals is what a consumer has seen of the records that become due around a death.
type arrivals struct {
	first  int64   // the earliest due time; it tells these records from those of an earlier try
	due    []int64 // Unix ms, by a record's number; the probes come first
	came   []time.Time
	from   []int32 // the partition
	unique int

	twice, early int
}

func newArrivals(l dueLoad, first time.Time, partitions int) *arrivals {
	a := &arrivals{first: first.UnixMilli()}
	a.due = slices.Repeat([]int64{first.Add(deathAfter + probeAfter).UnixMilli()}, partitions)
	for i := range l.records {
		a.due = append(a.due, l.due(a.first, i))
	}
	a.came, a.from = make([]time.Time, len(a.due)), make([]int32, len(a.due))
	return a
}

// producer writes them, each with its number.
func (a *arrivals) producer() *producing {
	next := 0
	p := &producing{limit: len(a.due), headers: func() headerList {
		next++
		return dueHeader(a.due[next-1])
	}}
	for i := range a.due {
		value := make([]byte, scheduleBytes)
		binary.BigEndian.PutUint64(value, uint64(a.first))
		binary.BigEndian.PutUint64(value[8:], uint64(i))
		p.values = append(p.values, value)
	}
	return p
}

func (a *arrivals) take(r *kgo.Record, now time.Time) {
	if int64(binary.BigEndian.Uint64(r.Value)) != a.first {
		// It may be one of those that wait, which are due in an hour or later.
		if _, err := lateness(r, now); err != nil && len(r.Headers) > 0 {
			a.early++
		}
		return
	}
	i := binary.BigEndian.Uint64(r.Value[8:])
	if now.UnixMilli() < a.due[i] {
		a.early++
	}
	if !a.came[i].IsZero() {
		a.twice++
		return
	}
	a.came[i], a.from[i] = now, r.Partition
	a.unique++
}

// read consumes until all have come and no double has followed, or the rest counts as lost.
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
		fetches.EachRecord(func(r *kgo.Record) { a.take(r, now) })
		if before < a.unique && a.unique == len(a.due) {
			end = now.Add(doubleWithin)
		}
	}
	return ctx.Err()
}

// pendingDeathRun kills a leader while records become due and many more wait.
func (b *bench) pendingDeathRun(ctx context.Context, t *target) error {
	s := b.cluster
	topic, err := b.usedTopic(ctx, t, s.partitions)
	if err != nil {
		return err
	}
	waiting := &producing{values: b.contents(scheduleBytes), headers: dueAhead(), limit: s.pending}
	if err := fillEvenly(ctx, t, topic, waiting); err != nil {
		return err
	}
	if err := b.awaitPending(ctx, t, s.pending); err != nil {
		return err
	}
	flushDisk()
	l := dueLoad{records: int(aroundRate * aroundLength.Seconds()), rate: aroundRate, lead: aroundLead}
	a, err := ahead(l, func(l dueLoad) (*arrivals, error) {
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

func (b *bench) killAmidDeliveries(
	ctx context.Context, t *target, topic string, a *arrivals,
) error {
	const fetchWait = 50 * time.Millisecond // a partition that moves joins the next fetch
	l, err := t.awaitSettled(ctx, topic)
	if err != nil {
		return err
	}
	node, err := l.victim(false)
	if err != nil {
		return err
	}
	cl, err := t.client(quickClient(kgo.ConsumeTopics(topic), kgo.FetchMaxWait(fetchWait),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
	if err != nil {
		return err
	}
	defer cl.Close()
	read := make(chan error, 1)
	// It ends by itself or with the context, and is waited for below.
	go func() { read <- a.read(ctx, cl) }()
	planned := time.UnixMilli(a.first).Add(deathAfter)
	err = wait(ctx, time.Until(planned))
	killed := time.Now()
	t.brokers[node-1].Kill()
	if err = errors.Join(err, <-read); err != nil {
		return err
	}
	if by := killed.Sub(planned); by >= probeAfter {
		return fmt.Errorf("the kill came %s late, after the probes: the machine is too busy", by)
	}
	var took time.Duration
	for i, came := range a.came[:b.cluster.partitions] {
		if came.IsZero() {
			took = max(took, time.Since(killed))
		} else if slices.Contains(l.of[node], a.from[i]) {
			took = max(took, came.Sub(killed))
		}
	}
	left := &target{brokers: slices.Delete(slices.Clone(t.brokers), int(node-1), int(node))}
	pending, err := left.pending()
	b.recordTime(metricDelivered, took)
	b.recordCount(metricLost, len(a.due)-a.unique+max(0, b.cluster.pending-int(pending)))
	b.recordCount(metricTwice, a.twice)
	b.recordCount(metricEarly, a.early)
	return err
}
