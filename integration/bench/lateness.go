package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
)

// acceptMin is a produce rate, in records per second, that even a busy machine reaches. It
// determines the lead time of a load.
const acceptMin = 30_000

// dueLoad describes scheduled records that become due either at a steady rate or all at once.
type dueLoad struct {
	records int
	rate    int // records due per second; 0 means all in the same millisecond
	length  time.Duration
	lead    time.Duration // from the first produce to the first due time
}

// dueAt returns a load in which the given number of records become due per second.
func (b *bench) dueAt(rate int) dueLoad {
	length := b.schedules.length
	return dueLoad{records: max(1, int(float64(rate)*length.Seconds())), rate: rate, length: length}
}

// leadFor returns a lead time that suffices to produce the records at the given rate.
func leadFor(records, rate int) time.Duration {
	return time.Second + time.Duration(records)*time.Second/time.Duration(rate)
}

// overrun is the error for a run whose records were not all produced within the lead time. Their
// lateness would include the delay of the producer.
type overrun struct{ by time.Duration }

// Error implements error.
func (o overrun) Error() string {
	return fmt.Sprintf("producing took %s longer than the lead time", o.by)
}

// retryOverrun calls run, and retries with a longer lead time if it returns an overrun.
func retryOverrun[T any](l dueLoad, run func(l dueLoad) (T, error)) (T, error) {
	const tries = 4
	for try := 1; ; try++ {
		result, err := run(l)
		var over overrun
		if try == tries || !errors.As(err, &over) {
			return result, err
		}
		l.lead = 2*l.lead + over.by
	}
}

// runLateness measures how long after their due time records reach a waiting consumer. The run
// fails if chronos delivers a record early.
func (b *bench) runLateness(ctx context.Context, t *target, l dueLoad) error {
	l.lead = leadFor(l.records, acceptMin)
	late, err := retryOverrun(l, func(l dueLoad) (latencyStats, error) {
		if t.kind == kindTimer {
			return timerLateness(t, l)
		}
		return measureLateness(ctx, t, l, func(topic string, first int64) error {
			return b.fillDue(ctx, t, topic, l, first)
		})
	})
	b.recordLatency(late)
	if t.kind == kindChronos {
		b.recordCPU(late.used, float64(late.records))
	}
	return err
}

// measureLateness creates a topic, calls fill to schedule all records, and then consumes them. fill
// receives the first due time in Unix milliseconds.
func measureLateness(
	ctx context.Context, t *target, l dueLoad, fill func(topic string, first int64) error,
) (latencyStats, error) {
	topic, err := t.newTopic(ctx, topicSpec{partitions: 1, schedules: true})
	if err != nil {
		return latencyStats{}, err
	}
	first := time.Now().Add(l.lead).UnixMilli()
	if err := fill(topic, first); err != nil {
		return latencyStats{}, err
	}
	if by := time.Since(time.UnixMilli(first)); by > 0 {
		return latencyStats{}, cmp.Or[error](t.deleteTopic(ctx, topic), overrun{by})
	}
	before, err := t.usage()
	if err != nil {
		return latencyStats{}, err
	}
	late, err := readLateness(ctx, t, topic, l.records, nil)
	if err != nil {
		return late, err
	}
	after, err := t.usage()
	late.used = after.minus(before)
	return late, err
}

// fillDue writes the records of a load.
func (b *bench) fillDue(
	ctx context.Context, t *target, topic string, l dueLoad, first int64,
) error {
	i := 0
	return b.fill(ctx, t, topic, fillSpec{
		records: l.records, size: scheduleBytes,
		headers: func() headerList {
			i++
			return load.DueHeader(load.DueTime(first, i-1, l.rate))
		},
	})
}

// deliveryCheck checks a delivered record, and the due time that the server states for it.
type deliveryCheck func(r *kgo.Record, due time.Time) error

// readLateness consumes the given number of records from the start of a topic and summarizes their
// lateness. The check may be nil.
func readLateness(
	ctx context.Context, t *target, topic string, records int, check deliveryCheck, opts ...kgo.Opt,
) (latencyStats, error) {
	cl, err := t.client(append(opts, kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)
	if err != nil {
		return latencyStats{}, err
	}
	defer cl.Close()
	late := make([]time.Duration, 0, records)
	var first, last time.Time
	for len(late) < records {
		fetches := cl.PollFetches(ctx)
		last = time.Now()
		if err := fetches.Err(); err != nil {
			return latencyStats{}, fmt.Errorf("read %d of %d: %w", len(late), records, err)
		}
		for it := fetches.RecordIter(); !it.Done(); {
			r := it.Next()
			d, err := lateness(r, last)
			if err == nil && check != nil {
				err = check(r, last.Add(-d))
			}
			if err != nil {
				return latencyStats{}, err
			}
			if due := last.Add(-d); first.IsZero() || due.Before(first) {
				first = due
			}
			late = append(late, d)
		}
	}
	slices.Sort(late)
	l := summarize(late)
	l.took = last.Sub(first)
	return l, nil
}

// lateness returns how long after its due time a record arrived, or an error if it arrived early.
// The due time comes from a header that the server adds.
func lateness(r *kgo.Record, at time.Time) (time.Duration, error) {
	for _, h := range r.Headers {
		if h.Key != "chronos-scheduled-for" {
			continue
		}
		ms, err := strconv.ParseInt(string(h.Value), 10, 64)
		if err != nil {
			return 0, fmt.Errorf("due time: %w", err)
		}
		d := at.Sub(time.UnixMilli(ms))
		if d < 0 {
			return 0, fmt.Errorf("the record at offset %d arrived %s early", r.Offset, -d)
		}
		return d, nil
	}
	return 0, fmt.Errorf("the record at offset %d has no due time", r.Offset)
}
