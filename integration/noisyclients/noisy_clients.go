package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// reconnectBackoff is the delay before a rejected client reconnects. Kafka clients back off from 50
// ms to one second.
const reconnectBackoff = 500 * time.Millisecond

// noisyClients is the shared state of a scenario's misbehaving clients.
type noisyClients struct {
	target
	httpClient *http.Client

	mu struct {
		sync.Mutex
		counts map[string]int // event counts, by description
	}
}

func newNoisyClients(server target) *noisyClients {
	const idleConnsMax = 100
	c := &noisyClients{target: server}
	c.httpClient = &http.Client{
		Transport: &http.Transport{MaxIdleConnsPerHost: idleConnsMax, TLSClientConfig: server.tls},
	}
	c.mu.counts = map[string]int{}
	return c
}

// count increments the count of an event.
func (c *noisyClients) count(what string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.counts[what]++
}

// summary formats the event counts.
func (c *noisyClients) summary() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	parts := make([]string, 0, len(c.mu.counts))
	for what, times := range c.mu.counts {
		parts = append(parts, fmt.Sprintf("%d %s", times, what))
	}
	slices.Sort(parts)
	return strings.Join(parts, ", ")
}

// connect opens a Kafka connection. If that fails, it counts the failure and returns nil.
func (c *noisyClients) connect(ctx context.Context) *conn {
	s, err := c.open(ctx)
	if err != nil {
		c.countRefusal(ctx)
	}
	return s
}

func (c *noisyClients) countRefusal(ctx context.Context) {
	if ctx.Err() == nil {
		c.count("connections refused")
	}
}

// sendLoop sends the frames that next returns and reads each response. If the server closes the
// connection, it reconnects and continues with the next frame.
func (c *noisyClients) sendLoop(ctx context.Context, next func(n int) []byte) error {
	for n := 0; ctx.Err() == nil; pause(ctx, reconnectBackoff) {
		s := c.connect(ctx)
		if s == nil {
			continue
		}
		for err := error(nil); err == nil; {
			c.count("requests")
			if err = s.roundTrip(next(n)); err == nil {
				c.count("responses")
			}
			n++
		}
		if ctx.Err() == nil {
			c.count("connections closed")
		}
		_ = s.Close() // the connection has already failed
	}
	return nil
}

// dialKafka returns a connection for typed requests, which closes when ctx ends.
func (c *noisyClients) dialKafka(ctx context.Context) (*harness.Conn, error) {
	s, err := c.open(ctx)
	if err != nil {
		return nil, err
	}
	return harness.NewConn(s), nil
}
