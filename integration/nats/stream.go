package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// Stream and subject names. Each schedule needs its own subject, or it would replace the previous
// one.
const (
	scheduleStream = "schedules"
	schedulePrefix = "schedule."
	dueSubject     = "due"
	valueBytesMin  = 20 // A value must be able to hold its due time.
)

// stallMax is how long a publisher waits when its in-flight window is full.
const stallMax = 30 * time.Second

// client is a JetStream connection that publishes to scheduleStream.
type client struct {
	nc     *nats.Conn
	js     jetstream.JetStream
	acked  atomic.Int64
	failed atomic.Pointer[error]
	filler string
	next   int // number of the next schedule's subject
}

// connect returns a client with the given value size and maximum number of messages in flight.
func connect(addr string, size, window int) (*client, error) {
	if size < valueBytesMin {
		return nil, fmt.Errorf("value size %d is below the minimum of %d", size, valueBytesMin)
	}
	nc, err := nats.Connect("nats://" + addr)
	if err != nil {
		return nil, fmt.Errorf("connect: %w", err)
	}
	c := &client{nc: nc, filler: strings.Repeat("x", size)}
	c.js, err = jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(window),
		jetstream.WithPublishAsyncAckHandler(
			func(jetstream.JetStream, *nats.Msg, *jetstream.PubAck) { c.acked.Add(1) }),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, _ *nats.Msg, err error) {
			c.failed.CompareAndSwap(nil, &err)
		}))
	if err != nil {
		nc.Close()
		return nil, fmt.Errorf("use JetStream: %w", err)
	}
	return c, nil
}

// resetStream deletes scheduleStream and creates it again.
func (c *client) resetStream(ctx context.Context) (jetstream.Stream, error) {
	// After its last stream, NATS removes the account's directory in the background, which can fail
	// the next creation. An empty stream keeps the directory.
	if _, err := c.js.CreateStream(ctx, jetstream.StreamConfig{Name: "EMPTY"}); err != nil {
		return nil, fmt.Errorf("create an empty stream: %w", err)
	}
	if err := c.deleteStream(ctx); err != nil {
		return nil, err
	}
	s, err := c.js.CreateStream(ctx, jetstream.StreamConfig{
		Name: scheduleStream, Subjects: []string{schedulePrefix + ">", dueSubject},
		Storage: jetstream.FileStorage, AllowMsgSchedules: true,
	})
	if err != nil {
		return nil, fmt.Errorf("create the stream: %w", err)
	}
	return s, nil
}

// deleteStream deletes scheduleStream if it exists.
func (c *client) deleteStream(ctx context.Context) error {
	err := c.js.DeleteStream(ctx, scheduleStream)
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return fmt.Errorf("delete the stream: %w", err)
	}
	return nil
}

// schedule asynchronously publishes one message that is due at dueMs, in Unix milliseconds.
func (c *client) schedule(dueMs int64) error {
	due := strconv.FormatInt(dueMs, 10)
	m := nats.NewMsg(schedulePrefix + strconv.Itoa(c.next))
	c.next++
	m.Data = []byte(due + " " + c.filler[len(due)+1:])
	// Set the header directly, because the library's option truncates to seconds.
	m.Header.Set("Nats-Schedule",
		"@at "+time.UnixMilli(dueMs).UTC().Format(time.RFC3339Nano))
	m.Header.Set("Nats-Schedule-Target", dueSubject)
	_, err := c.js.PublishMsgAsync(m, jetstream.WithStallWait(stallMax))
	if err != nil {
		return fmt.Errorf("publish a schedule: %w", err)
	}
	return nil
}

// flush waits until all published messages are acknowledged.
func (c *client) flush(ctx context.Context) error {
	select {
	case <-c.js.PublishAsyncComplete():
	case <-ctx.Done():
		return ctx.Err()
	}
	if failed := c.failed.Load(); failed != nil {
		return fmt.Errorf("publish: %w", *failed)
	}
	return nil
}

// dueOf reads the due time from a delivered value.
func dueOf(value []byte) (int64, error) {
	due, _, _ := strings.Cut(string(value), " ")
	ms, err := strconv.ParseInt(due, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("due time: %w", err)
	}
	return ms, nil
}
