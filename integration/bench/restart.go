package main

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Facts of what is asked of a restarted server.
const (
	overdueAfter = 100 * time.Millisecond // due that long after it was produced; the server is down
	probeLead    = 50 * time.Millisecond
	onTime       = 10 * time.Millisecond // that late at most is on time
	probeMax     = 5 * time.Minute       // until one is on time
)

// The values of the records that are not only pending.
const overdueValue = "overdue"

// again is what a restarted server did, each from the start of its process.
type again struct {
	served, overdue, onTime time.Duration
	lateness                time.Duration // of the record that was on time
}

// crashChronos writes the tail to the topic, kills the server and measures its recovery. One record
// becomes due while the server is down.
func (b *bench) crashChronos(ctx context.Context, t *target, topic string, tail filling) error {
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
	begun := time.Now()
	if err := t.start(); err != nil {
		return err
	}
	b.recordTime("ready after SIGKILL", time.Since(begun))
	var a again
	err = a.ask(ctx, t, topic, ordinary, begun)
	b.recordTime(metricRecovery, a.served)
	b.recordTime("overdue record after SIGKILL", a.overdue)
	b.recordTime("on time after SIGKILL", a.onTime)
	return err
}

// crashNATS kills NATS and measures the time until it delivers a new scheduled message.
func (b *bench) crashNATS(ctx context.Context, t *target) error {
	t.Kill()
	begun := time.Now()
	if err := t.start(); err != nil {
		return err
	}
	b.recordTime("ready after SIGKILL", time.Since(begun))
	_, err := b.askNats(ctx, t, &natsDelivered{}, "probe", "-lead", probeLead.String())
	b.recordTime(metricRecovery, time.Since(begun))
	return err
}

// produceDue produces one record that is due after some time.
func produceDue(ctx context.Context, t *target, topic, value string, after time.Duration) error {
	cl, err := t.client(kgo.DefaultProduceTopic(topic))
	if err != nil {
		return err
	}
	defer cl.Close()
	return cl.ProduceSync(ctx, &kgo.Record{
		Value: []byte(value), Headers: dueHeader(time.Now().Add(after).UnixMilli()),
	}).FirstErr()
}

// ask makes the server serve: an ordinary record there and back, then the delivery of the overdue
// record, then records that are due soon until one comes on time.
func (a *again) ask(
	ctx context.Context, t *target, topic, ordinary string, begun time.Time,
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
				a.served = at.Sub(begun)
				continue
			}
			late, err := lateness(r, at)
			if err != nil {
				return err
			}
			if string(r.Value) == overdueValue {
				a.overdue = at.Sub(begun)
			} else if a.lateness = late; late <= onTime {
				a.onTime = at.Sub(begun)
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
			Headers: dueHeader(time.Now().Add(probeLead).UnixMilli()),
		}).FirstErr()
		if err != nil {
			return err
		}
	}
}
