package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/integration/harness"
)

const scheduledTopic = "scheduled"

// web are the rows of clients of the HTTP port.
func web() []row {
	return []row{
		{
			name: "http-list-storm", clients: 60,
			does: "60 clients list schedules by key, over and over, of 20,000 that there are",
			client: func(ctx context.Context, c *crowd) (each, error) {
				_, err := c.schedule(ctx, 20)
				return func(ctx context.Context, _ int) error {
					return c.browse(ctx, "?topic="+scheduledTopic+"&key=key-7")
				}, err
			},
		},
		{
			name: "many-schedules", clients: 4,
			does: "two clients write schedules, 1,000 in a request, and two others list and count them",
			client: func(ctx context.Context, c *crowd) (each, error) {
				raw, err := c.schedule(ctx, 1)
				return func(ctx context.Context, i int) error {
					if i%2 == 0 {
						return c.write(scheduledTopic, raw)(ctx, i)
					}
					return c.browse(ctx, "?limit=1000", "/count", "/histogram?topic="+scheduledTopic)
				}, err
			},
		},
		{
			name: "http-nonsense", clients: 4,
			does: "clients send orders that are none: false methods, names, bodies and hosts",
			client: func(_ context.Context, c *crowd) (each, error) {
				const orderEvery = 10 * time.Millisecond
				orders := nonsense()
				return func(ctx context.Context, i int) error {
					for n := i; pause(ctx, orderEvery); n++ {
						if err := c.refused(ctx, orders[n%len(orders)]); err != nil {
							return err
						}
					}
					return nil
				}, nil
			},
		},
	}
}

// schedule makes a topic, writes batches of schedules to it and returns the last of them.
func (c *crowd) schedule(ctx context.Context, batches int) (raw []byte, err error) {
	const recordsEach = 1000
	s, err := c.talk(ctx)
	if err != nil {
		return nil, err
	}
	if err := create(s, scheduledTopic, 1); err != nil {
		return nil, err
	}
	b := harness.PlainBatch(time.Now().UnixMilli())
	for i := range recordsEach {
		r := harness.Record("later", "chronos-schedule-delay", "1h")
		r.Key = fmt.Appendf(nil, "key-%d", i)
		b.Records = append(b.Records, r)
	}
	if raw, err = b.Encode(); err != nil {
		return nil, err
	}
	for range batches {
		code, err := produce(s, scheduledTopic, raw)
		if err := errors.Join(err, kerr.ErrorForCode(code)); err != nil {
			return nil, fmt.Errorf("write schedules: %w", err)
		}
	}
	return raw, nil
}

// browse asks for the pages of schedules in turn, over and over.
func (c *crowd) browse(ctx context.Context, pages ...string) error {
	for n := 0; ctx.Err() == nil; n++ {
		o := order{method: http.MethodGet, path: "/v1/schedules" + pages[n%len(pages)]}
		if status, err := c.send(ctx, o); err == nil {
			c.count(fmt.Sprintf("pages answered %d", status))
		} else if pause(ctx, againAfter) {
			c.count("connections closed")
		}
	}
	return nil
}

// order is a request to the HTTP port.
type order struct {
	method, path string
	body         []byte
	host         string // what the Host header says in place of the server's address
}

// send gives an order and returns the status, having read the answer.
func (c *crowd) send(ctx context.Context, o order) (int, error) {
	r, err := http.NewRequestWithContext(ctx, o.method, "http://"+c.web+o.path,
		bytes.NewReader(o.body))
	if err != nil {
		return 0, fmt.Errorf("make a request: %w", err)
	}
	r.Host = o.host
	answer, err := c.browser.Do(r)
	if err != nil {
		return 0, fmt.Errorf("%s %s: %w", o.method, o.path, err)
	}
	defer func() { _ = answer.Body.Close() }() // read to its end, or broken
	if _, err := io.Copy(io.Discard, answer.Body); err != nil {
		return 0, fmt.Errorf("read the answer to %s %s: %w", o.method, o.path, err)
	}
	return answer.StatusCode, nil
}

// nonsense returns orders that must be refused.
func nonsense() []order {
	return []order{
		{method: http.MethodTrace, path: "/v1/schedules"},
		{method: "FOO", path: "/v1/schedules"},
		{method: http.MethodGet, path: "/v1/schedules/%2e%2e/0/0"},
		{method: http.MethodGet, path: "/v1/schedules?limit=" + strings.Repeat("9", 1000)},
		{method: http.MethodGet, path: "/v1/schedules?topic=%0d%0a%3Cscript%3E&what=1"},
		{method: http.MethodPost, path: "/v1/schedules/cancel", body: bytes.Repeat([]byte("["), 60_000)},
		{method: http.MethodPost, path: "/v1/schedules/move", body: make([]byte, 8<<20)},
		{method: http.MethodDelete, path: "/v1/schedules/" + strings.Repeat("t", 8000) + "/0/0"},
		{method: http.MethodGet, path: "/v1/schedules", host: "elsewhere.invalid"},
		{method: http.MethodGet, path: "/v1/schedules", host: "127.0.0.1.elsewhere.invalid"},
	}
}

// refused gives an order and wants it refused as the client's fault.
func (c *crowd) refused(ctx context.Context, o order) error {
	status, err := c.send(ctx, o)
	if err != nil {
		c.count("connections closed") // as it may be on who sends more than is read
		return nil
	}
	if status < http.StatusBadRequest || status >= http.StatusInternalServerError {
		return fmt.Errorf("%s %.40s was answered %d", o.method, o.path, status)
	}
	c.count("orders refused")
	return nil
}
