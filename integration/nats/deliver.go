package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// delivered is the output of deliver, probe and sync.
type delivered struct {
	Records  int           `json:"records"`
	Min      time.Duration `json:"min"` // lateness at the consumer
	P50      time.Duration `json:"p50"`
	P99      time.Duration `json:"p99"`
	Max      time.Duration `json:"max"`
	Took     time.Duration `json:"took"`     // from the first due time to the last arrival
	Overran  time.Duration `json:"overran"`  // by how much publishing exceeded the lead time
	Accepted time.Duration `json:"accepted"` // how long publishing took
}

// arrivalMax is the timeout for receiving messages.
const arrivalMax = time.Minute

// deliver schedules messages that become due at l.rate, and measures their lateness.
func deliver(ctx context.Context, c *client, l load) error {
	s, err := c.resetStream(ctx)
	if err != nil {
		return err
	}
	began := time.Now()
	first := began.Add(l.lead).UnixMilli()
	for i := range l.records {
		due := first
		if l.rate > 0 {
			due += int64(i) * 1000 / int64(l.rate)
		}
		if err := c.schedule(due); err != nil {
			return err
		}
	}
	if err := c.flush(ctx); err != nil {
		return err
	}
	d := delivered{Accepted: time.Since(began)}
	d.Overran = time.Since(time.UnixMilli(first))
	if d.Overran > 0 {
		return printJSON(d) // The lateness would include the publisher's delay.
	}
	d.Overran = 0
	late, last, err := read(ctx, s, l.records)
	if err != nil {
		return err
	}
	d.summarize(late)
	d.Took = last.Sub(time.UnixMilli(first))
	if err := c.deleteStream(ctx); err != nil {
		return err
	}
	return printJSON(d)
}

func (d *delivered) summarize(late []time.Duration) {
	slices.Sort(late)
	at := func(q float64) time.Duration {
		return late[min(int(q*float64(len(late))), len(late)-1)]
	}
	d.Records, d.Min, d.Max = len(late), late[0], late[len(late)-1]
	d.P50, d.P99 = at(0.5), at(0.99)
}

// read consumes the given number of due messages. It returns the lateness of each and the time of
// the last arrival.
func read(
	ctx context.Context, s jetstream.Stream, records int,
) (late []time.Duration, last time.Time, err error) {
	consumer, err := s.OrderedConsumer(ctx, jetstream.OrderedConsumerConfig{
		FilterSubjects: []string{dueSubject}, DeliverPolicy: jetstream.DeliverAllPolicy,
	})
	if err != nil {
		return nil, last, fmt.Errorf("create a consumer: %w", err)
	}
	messages, err := consumer.Messages()
	if err != nil {
		return nil, last, fmt.Errorf("consume: %w", err)
	}
	defer messages.Stop()
	for range records {
		m, err := messages.Next(jetstream.NextMaxWait(arrivalMax))
		if err != nil {
			return nil, last, fmt.Errorf("message %d of %d: %w", len(late), records, err)
		}
		last = time.Now()
		due, err := dueOf(m.Data())
		if err != nil {
			return nil, last, err
		}
		late = append(late, last.Sub(time.UnixMilli(due)))
	}
	return late, last, nil
}

// probe schedules one message in the existing stream and waits for its delivery, which shows that
// the server has recovered.
func probe(ctx context.Context, c *client, l load) error {
	s, err := c.js.Stream(ctx, scheduleStream)
	if err != nil {
		return fmt.Errorf("find the stream: %w", err)
	}
	c.next = -1 // a subject that no other schedule has
	due := time.Now().Add(l.lead)
	if err := c.schedule(due.UnixMilli()); err != nil {
		return err
	}
	if err := c.flush(ctx); err != nil {
		return err
	}
	late, last, err := read(ctx, s, 1)
	if err != nil {
		return err
	}
	d := delivered{Took: last.Sub(due)}
	d.summarize(late)
	return printJSON(d)
}
