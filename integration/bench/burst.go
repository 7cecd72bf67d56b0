package main

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
)

const (
	// burstAcceptMin is the produce rate, in records per second, that the lead time assumes.
	burstAcceptMin = 250_000
	// burstQuiet is the minimum time between producing a burst and its due time. The steady traffic
	// is measured during that time as a baseline.
	burstQuiet = 2 * time.Second
)

// runBurst measures how fast the server delivers records that are all due in the same
// millisecond, and how the burst delays steady traffic on another topic.
func (b *bench) runBurst(ctx context.Context, t *target) error {
	l := dueLoad{records: b.schedules.burst}
	l.lead = burstQuiet + leadFor(l.records, burstAcceptMin)
	var due time.Time
	topic, err := retryOverrun(l, func(l dueLoad) (string, error) {
		due = time.Now().Add(l.lead)
		topic, err := b.fillNew(ctx, t, fillSpec{
			records: l.records, size: scheduleBytes,
			headers: func() headerList { return load.DueHeader(due.UnixMilli()) },
		})
		if by := time.Since(due.Add(-burstQuiet)); err == nil && by > 0 {
			err = cmp.Or[error](t.deleteTopic(ctx, topic), overrun{by})
		}
		return topic, err
	})
	if err != nil {
		return err
	}
	traffic, err := startTraffic(ctx, t, trafficRate)
	if err != nil {
		return err
	}
	began := time.Now()
	late, err := readLateness(ctx, t, topic, l.records, nil)
	if err != nil {
		return errors.Join(err, traffic.abandon())
	}
	ended := time.Now()
	m, err := traffic.end()
	if err != nil {
		return err
	}
	b.record(metricRate, late.rate(), unitRate)
	record := func(name string, all []timing) error {
		before, okBefore := between(all, began, due)
		during, okDuring := between(all, due, ended)
		if !okBefore || !okDuring {
			return errors.New("the steady traffic sent no record before or during the burst")
		}
		b.recordTime(name, during.p99)
		b.recordTime(name+" before the burst", before.p99)
		return nil
	}
	err = cmp.Or(record(metricAckP99, m.Acked), record(metricReceiveP99, m.Received))
	return errors.Join(err, b.recordPeak(t, ""))
}
