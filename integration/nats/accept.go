package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"time"
)

// accepted is the output of accept, fill and consume.
type accepted struct {
	Records int64         `json:"records"` // messages completed during Elapsed
	Elapsed time.Duration `json:"elapsed"`
	Total   int64         `json:"total"` // all messages, including untimed ones
}

// load holds the flags that all client commands share.
type load struct {
	*flag.FlagSet
	size, window, records int
	seconds               float64
	rate                  int
	plain                 bool
	lead                  time.Duration
}

// parse parses a client command's arguments: the server address, followed by flags.
func parse(name string, args []string) (string, load, error) {
	l := load{FlagSet: flag.NewFlagSet("nats "+name, flag.ContinueOnError)}
	l.IntVar(&l.size, "size", 100, "value size in bytes")
	l.IntVar(&l.window, "window", 4000, "messages in flight")
	l.IntVar(&l.records, "records", 1000, "schedules to publish (fill, deliver)")
	l.Float64Var(&l.seconds, "seconds", 1, "length of the run (accept)")
	l.IntVar(&l.rate, "rate", 1000, "messages per second (traffic, deliver); 0 makes all due at once")
	l.DurationVar(&l.lead, "lead", time.Second, "time until the first due time (deliver, probe)")
	l.BoolVar(&l.plain, "plain", false, "publish unscheduled messages (accept, fill)")
	if len(args) < 1 {
		return "", l, errors.New("want an address")
	}
	if err := l.Parse(args[1:]); err != nil {
		return "", l, err
	}
	if l.NArg() != 0 {
		return "", l, fmt.Errorf("unexpected argument %q", l.Arg(0))
	}
	return args[0], l, nil
}

// dueWithinADay returns a generator of due times between 1 and 25 hours from now, the same as the
// benchmark uses for chronos.
func dueWithinADay() func() int64 {
	rng := rand.New(rand.NewPCG(2, 3))
	from := time.Now().Add(time.Hour).UnixMilli()
	return func() int64 { return from + rng.Int64N(24*3600*1000) }
}

// accept publishes to a new stream for l.seconds, and measures until the last acknowledgement.
func accept(ctx context.Context, c *client, l load) error {
	if _, err := c.resetStream(ctx); err != nil {
		return err
	}
	publish, start := c.publisher(l), time.Now()
	for time.Since(start).Seconds() < l.seconds {
		if err := publish(); err != nil {
			return err
		}
	}
	if err := c.flush(ctx); err != nil {
		return err
	}
	n := c.acked.Load()
	return printJSON(accepted{Records: n, Elapsed: time.Since(start), Total: n})
}

// fill publishes l.records messages to a new stream and leaves them there.
func fill(ctx context.Context, c *client, l load) error {
	if _, err := c.resetStream(ctx); err != nil {
		return err
	}
	publish, began := c.publisher(l), time.Now()
	for range l.records {
		if err := publish(); err != nil {
			return err
		}
	}
	if err := c.flush(ctx); err != nil {
		return err
	}
	n := c.acked.Load()
	return printJSON(accepted{Records: n, Elapsed: time.Since(began), Total: n})
}
