package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/bench/load"
)

// Parameters for probing a restarted server.
const (
	overdueAfter = 100 * time.Millisecond // delay of the record that is due during downtime
	probeLead    = 50 * time.Millisecond
	onTime       = 10 * time.Millisecond // the highest lateness that counts as on time
	probeMax     = 5 * time.Minute       // timeout for a probe to arrive on time
)

// overdueValue identifies the record that becomes due while the server is down.
const overdueValue = "overdue"

// recovery holds the times from the start of the process to each stage of probe.
type recovery struct {
	served, overdue, onTime time.Duration
	lateness                time.Duration // of the most recent probe record
}

// crashChronos writes the tail to the topic, kills the server and measures its recovery. One record
// becomes due while the server is down.
func (b *bench) crashChronos(ctx context.Context, t *target, topic string, tail fillSpec) error {
	ordinary, err := t.newTopic(ctx, topicSpec{partitions: 1, schedules: true})
	if err != nil {
		return err
	}
	if err := b.fill(ctx, t, topic, tail); err != nil {
		return err
	}
	if err := produceDue(ctx, t, topic, overdueValue, overdueAfter); err != nil {
		return err
	}
	t.Kill()
	if err := wait(ctx, overdueAfter); err != nil {
		return err
	}
	began := time.Now()
	if err := t.start(); err != nil {
		return err
	}
	b.recordTime("ready after SIGKILL", time.Since(began))
	var a recovery
	err = a.probe(ctx, t, topic, ordinary, began)
	b.recordTime(metricRecovery, a.served)
	b.recordTime("overdue record after SIGKILL", a.overdue)
	b.recordTime("on time after SIGKILL", a.onTime)
	return err
}

// produceDue produces one record that is due after the given delay.
func produceDue(ctx context.Context, t *target, topic, value string, after time.Duration) error {
	cl, err := t.client(kgo.DefaultProduceTopic(topic))
	if err != nil {
		return err
	}
	defer cl.Close()
	return cl.ProduceSync(ctx, &kgo.Record{
		Value: []byte(value), Headers: load.DueHeader(time.Now().Add(after).UnixMilli()),
	}).FirstErr()
}

// probe times three stages of recovery: an unscheduled record is produced and consumed, the overdue
// record is delivered, and a newly scheduled record is delivered on time.
func (a *recovery) probe(
	ctx context.Context, t *target, topic, ordinary string, began time.Time,
) error {
	ctx, cancel := context.WithTimeout(ctx, probeMax)
	defer cancel()
	cl, err := t.client(kgo.DefaultProduceTopic(topic), kgo.ConsumeTopics(topic, ordinary),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		return err
	}
	defer cl.Close()
	r := &kgo.Record{Topic: ordinary, Value: []byte("there and back")}
	if err := cl.ProduceSync(ctx, r).FirstErr(); err != nil {
		return err
	}
	for probe := 0; ; {
		fetches := cl.PollFetches(ctx)
		at := time.Now()
		if err := fetches.Err(); err != nil {
			return fmt.Errorf("wait for records after the restart, %+v so far: %w", *a, err)
		}
		for it := fetches.RecordIter(); !it.Done(); {
			r := it.Next()
			if r.Topic == ordinary {
				a.served = at.Sub(began)
				continue
			}
			late, err := lateness(r, at)
			if err != nil {
				return err
			}
			if string(r.Value) == overdueValue {
				a.overdue = at.Sub(began)
			} else {
				a.lateness = late
				if late <= onTime {
					a.onTime = at.Sub(began)
				}
			}
		}
		if a.served == 0 || a.overdue == 0 {
			continue
		}
		if a.onTime != 0 {
			return nil
		}
		probe++
		err := cl.ProduceSync(ctx, &kgo.Record{
			Value:   []byte(strconv.Itoa(probe)),
			Headers: load.DueHeader(time.Now().Add(probeLead).UnixMilli()),
		}).FirstErr()
		if err != nil {
			return err
		}
	}
}
