package main

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// withClient returns a command that parses its arguments, connects, and calls run.
func withClient(
	name string, run func(ctx context.Context, c *client, l load) error,
) func([]string) error {
	return func(args []string) error {
		addr, l, err := parse(name, args)
		if err != nil {
			return err
		}
		c, err := connect(addr, l.size, l.window)
		if err != nil {
			return err
		}
		defer c.nc.Close()
		return run(context.Background(), c, l)
	}
}

// publisher returns a function that asynchronously publishes the next message of a load.
func (c *client) publisher(l load) func() error {
	if !l.plain {
		due := dueWithinADay()
		return func() error { return c.schedule(due()) }
	}
	value := []byte(c.filler)
	return func() error {
		_, err := c.js.PublishAsync(dueSubject, value, jetstream.WithStallWait(stallMax))
		return err
	}
}

// consume reads the messages that fill published. Timing starts at the first message.
func consume(ctx context.Context, c *client, l load) error {
	messages, err := c.messages(ctx, l.window)
	if err != nil {
		return err
	}
	defer messages.Stop()
	// Use a single timeout, because a timer per message would slow the client down.
	defer time.AfterFunc(arrivalMax, messages.Stop).Stop()
	var began time.Time
	for i := range l.records {
		if _, err := messages.Next(); err != nil {
			return fmt.Errorf("message %d of %d: %w", i, l.records, err)
		}
		if i == 0 {
			began = time.Now()
		}
	}
	n := int64(l.records)
	return printJSON(accepted{Records: n - 1, Elapsed: time.Since(began), Total: n})
}

// messages returns an iterator over the stream from its start.
func (c *client) messages(ctx context.Context, window int) (jetstream.MessagesContext, error) {
	consumer, err := c.js.OrderedConsumer(ctx, scheduleStream, jetstream.OrderedConsumerConfig{})
	if err != nil {
		return nil, fmt.Errorf("create a consumer: %w", err)
	}
	return consumer.Messages(jetstream.PullMaxMessages(window))
}

// publishSync measures the publish latency with one message in flight.
func publishSync(ctx context.Context, c *client, l load) error {
	if _, err := c.resetStream(ctx); err != nil {
		return err
	}
	var took []time.Duration
	value := []byte(c.filler)
	for began := time.Now(); len(took) == 0 || time.Since(began).Seconds() < l.seconds; {
		sent := time.Now()
		if _, err := c.js.Publish(ctx, dueSubject, value); err != nil {
			return fmt.Errorf("publish: %w", err)
		}
		took = append(took, time.Since(sent))
	}
	var d delivered
	d.summarize(took)
	return printJSON(d)
}
