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

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const scheduledTopic = "scheduled"

// web returns the scenarios for the HTTP port.
func web() []scenario {
	return []scenario{
		{
			name: "http-list-storm", clients: 60,
			about: "60 clients repeatedly search 20,000 schedules by key",
			setup: func(ctx context.Context, c *noisyClients) (clientFunc, error) {
				_, err := c.schedule(ctx, 20)
				return func(ctx context.Context, _ int) error {
					return c.browse(ctx, "?topic="+scheduledTopic+"&key=key-7")
				}, err
			},
		},
		{
			name: "many-schedules", clients: 4,
			about: "two clients write schedules, 1,000 in a request, and two others list and count them",
			setup: func(ctx context.Context, c *noisyClients) (clientFunc, error) {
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
			about: "clients send requests with invalid methods, names, bodies and hosts",
			setup: func(_ context.Context, c *noisyClients) (clientFunc, error) {
				const interval = 10 * time.Millisecond
				requests := invalidRequests()
				return func(ctx context.Context, i int) error {
					for n := i; pause(ctx, interval); n++ {
						if err := c.expectRejected(ctx, requests[n%len(requests)]); err != nil {
							return err
						}
					}
					return nil
				}, nil
			},
		},
	}
}

// schedule creates a topic, writes the same batch of scheduled records several times, and returns
// that batch.
func (c *noisyClients) schedule(ctx context.Context, batches int) (raw []byte, err error) {
	const recordsEach = 1000
	s, err := c.dialKafka(ctx)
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

// browse cycles through the given paths under /v1/schedules until ctx ends.
func (c *noisyClients) browse(ctx context.Context, pages ...string) error {
	for n := 0; ctx.Err() == nil; n++ {
		o := httpRequest{method: http.MethodGet, path: "/v1/schedules" + pages[n%len(pages)]}
		if status, err := c.send(ctx, o); err == nil {
			c.count(fmt.Sprintf("responses with status %d", status))
		} else if pause(ctx, reconnectBackoff) {
			c.count("connections closed")
		}
	}
	return nil
}

// httpRequest is a request to the HTTP port.
type httpRequest struct {
	method, path string
	body         []byte
	host         string // overrides the Host header
}

// send sends the request, discards the response body and returns the status code.
func (c *noisyClients) send(ctx context.Context, o httpRequest) (int, error) {
	r, err := http.NewRequestWithContext(ctx, o.method, "http://"+c.launch.HTTPAddr+o.path,
		bytes.NewReader(o.body))
	if err != nil {
		return 0, fmt.Errorf("make a request: %w", err)
	}
	r.Host = o.host
	if c.tls != nil {
		r.URL.Scheme = "https"
		if o.host == "" { // The server checks the host only of anonymous requests.
			r.SetBasicAuth(user, password)
		}
	}
	resp, err := c.httpClient.Do(r)
	if err != nil {
		return 0, fmt.Errorf("%s %s: %w", o.method, o.path, err)
	}
	defer func() { _ = resp.Body.Close() }() // a close error does not affect the result
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		return 0, fmt.Errorf("read the response to %s %s: %w", o.method, o.path, err)
	}
	return resp.StatusCode, nil
}

// invalidRequests returns requests that the server must reject.
func invalidRequests() []httpRequest {
	return []httpRequest{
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

// expectRejected sends the request and checks for a 4xx status.
func (c *noisyClients) expectRejected(ctx context.Context, o httpRequest) error {
	status, err := c.send(ctx, o)
	if err != nil {
		c.count("connections closed") // allowed if the server does not read the entire body
		return nil
	}
	if status < http.StatusBadRequest || status >= http.StatusInternalServerError {
		return fmt.Errorf("%s %.40s returned %d, want 4xx", o.method, o.path, status)
	}
	c.count("requests refused")
	return nil
}
