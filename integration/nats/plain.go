package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// withClient makes a command of what needs a connection.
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

// publisher returns what publishes the next message of a load, without waiting for the answer.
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

// consume reads what fill has left, and counts from the first message on.
func consume(ctx context.Context, c *client, l load) error {
	messages, err := c.messages(ctx, l.window)
	if err != nil {
		return err
	}
	defer messages.Stop()
	// One timer for all: one for each message would slow the client down.
	defer time.AfterFunc(arrivalMax, messages.Stop).Stop()
	var begun time.Time
	for i := range l.records {
		if _, err := messages.Next(); err != nil {
			return fmt.Errorf("message %d of %d: %w", i, l.records, err)
		}
		if i == 0 {
			begun = time.Now()
		}
	}
	n := int64(l.records)
	return answer(accepted{Records: n - 1, Elapsed: time.Since(begun), Total: n})
}

// messages begins to read the stream from its start.
func (c *client) messages(ctx context.Context, window int) (jetstream.MessagesContext, error) {
	consumer, err := c.js.OrderedConsumer(ctx, scheduleStream, jetstream.OrderedConsumerConfig{})
	if err != nil {
		return nil, fmt.Errorf("make a consumer: %w", err)
	}
	return consumer.Messages(jetstream.PullMaxMessages(window))
}

// oneByOne publishes with one message in flight, and measures how long each takes.
func oneByOne(ctx context.Context, c *client, l load) error {
	if _, err := c.makeStream(ctx); err != nil {
		return err
	}
	var took []time.Duration
	value := []byte(c.filler)
	for begun := time.Now(); len(took) == 0 || time.Since(begun).Seconds() < l.seconds; {
		sent := time.Now()
		if _, err := c.js.Publish(ctx, dueSubject, value); err != nil {
			return fmt.Errorf("publish: %w", err)
		}
		took = append(took, time.Since(sent))
	}
	var d delivered
	d.sum(took)
	return answer(d)
}

// idle lets consumers wait at an empty stream, each on its own connection, until its input is
// closed. It prints what traffic prints.
func idle(ctx context.Context, c *client, l load) error {
	if _, err := c.makeStream(ctx); err != nil {
		return err
	}
	for range l.consumers {
		one, err := connect(c.nc.ConnectedAddr(), l.size, l.window)
		if err != nil {
			return err
		}
		messages, err := one.messages(ctx, 1)
		if err != nil {
			return err
		}
		// The exit of the process ends this goroutine, and the connection.
		go func() { _, _ = messages.Next() }()
	}
	if err := answer("ready"); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, os.Stdin)
	return errors.Join(err, c.dropStream(ctx), answer(moments{}))
}
