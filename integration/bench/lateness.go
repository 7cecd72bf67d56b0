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
)

// The rates at which records are accepted even by a busy machine: they decide how far ahead a load
// begins to become due.
const (
	acceptMin     = 30_000
	natsAlwaysMin = 2_500
)

// dueLoad says what becomes due: at a rate for a while, or all at once.
type dueLoad struct {
	records int
	rate    int // per second; 0: all in the same millisecond
	length  time.Duration
	lead    time.Duration // from the first produced record to the first due one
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

// due is when the i-th record is due, in Unix milliseconds.
func (l dueLoad) due(first int64, i int) int64 {
	if l.rate == 0 {
		return first
	}
	return first + int64(i)*1000/int64(l.rate)
}

// overrun is an error of a run that accepted its records more slowly than was planned, so that
// they were late before they were there.
type overrun struct{ by time.Duration }

// Error says by how much.
func (o overrun) Error() string {
	return fmt.Sprintf("accepting took %s longer than planned", o.by)
}

// ahead makes a run again, further ahead, when it overran.
func ahead[T any](l dueLoad, run func(l dueLoad) (T, error)) (T, error) {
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

// runLateness measures how long after their due time records reach a waiting consumer. If all
// records are due at once, it reports the delivery rate instead. The run fails if chronos delivers
// a record early.
func (b *bench) runLateness(ctx context.Context, t *target, l dueLoad) error {
	l.lead = leadFor(l.records, acceptMin)
	if t.name == natsSyncName {
		l.lead = leadFor(l.records, natsAlwaysMin)
	}
	late, err := ahead(l, func(l dueLoad) (lates, error) {
		switch t.kind {
		case kindTimer:
			return timerRun(t, l)
		case kindNATS:
			return b.natsLateness(ctx, t, l)
		default:
			return latenessRun(ctx, t, l, func(topic string, first int64) error {
				return b.fillDue(ctx, t, topic, l, first)
			})
		}
	})
	if l.rate == 0 {
		b.record(metricRate, late.rate(), unitRate)
		return err
	}
	b.recordLatency(late)
	if t.kind == kindChronos { // The CPU time of NATS would include the scheduling.
		b.recordCPU(late.used, float64(late.records))
	}
	return err
}

// latenessRun schedules all records ahead, then waits for them.
func latenessRun(
	ctx context.Context, t *target, l dueLoad, fill func(topic string, first int64) error,
) (lates, error) {
	topic, err := t.newTopic(ctx, topicSpec{partitions: 1, schedules: true})
	if err != nil {
		return lates{}, err
	}
	first := time.Now().Add(l.lead).UnixMilli()
	if err := fill(topic, first); err != nil {
		return lates{}, err
	}
	if by := time.Since(time.UnixMilli(first)); by > 0 {
		return lates{}, cmp.Or[error](t.dropTopic(ctx, topic), overrun{by})
	}
	before, err := t.usage()
	if err != nil {
		return lates{}, err
	}
	late, err := readLates(ctx, t, topic, l.records)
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
	return b.fill(ctx, t, topic, filling{
		records: l.records, size: scheduleBytes,
		headers: func() headerList {
			i++
			return dueHeader(l.due(first, i-1))
		},
	})
}

// readLates reads that many due records of a topic from its start.
func readLates(ctx context.Context, t *target, topic string, records int) (lates, error) {
	cl, err := t.client(kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return lates{}, err
	}
	defer cl.Close()
	late := make([]time.Duration, 0, records)
	var first, last time.Time
	for len(late) < records {
		fetches := cl.PollFetches(ctx)
		last = time.Now()
		if err := fetches.Err(); err != nil {
			return lates{}, fmt.Errorf("read %d of %d: %w", len(late), records, err)
		}
		for it := fetches.RecordIter(); !it.Done(); {
			d, err := lateness(it.Next(), last)
			if err != nil {
				return lates{}, err
			}
			if due := last.Add(-d); first.IsZero() || due.Before(first) {
				first = due
			}
			late = append(late, d)
		}
	}
	slices.Sort(late)
	l := latesOf(late)
	l.took = last.Sub(first)
	return l, nil
}

// lateness is how long after its due time a record arrived; the due time is the server's header.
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
			return 0, fmt.Errorf("record at %d is %s early", r.Offset, -d)
		}
		return d, nil
	}
	return 0, fmt.Errorf("record at %d carries no due time", r.Offset)
}
