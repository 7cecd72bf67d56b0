package kafkaproto

import (
	"fmt"
	"time"

	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
)

// throttle pauses reading for d because the client has exceeded a quota. The response carries the
// throttle time, and awaitQuota enforces it for clients that ignore it.
func (c *conn) throttle(d time.Duration) {
	if d <= 0 {
		return
	}
	until := int64(c.s.uptime(c.s.o.Clock.Now()) + d)
	for {
		before := c.throttledUntil.Load()
		if until <= before {
			return
		}
		if c.throttledUntil.CompareAndSwap(before, until) {
			c.s.metrics.throttledNs.Add(until - max(before, until-int64(d)))
			c.s.metrics.throttled.Add(1)
			return
		}
	}
}

// awaitQuota waits until the throttle time has passed.
func (c *conn) awaitQuota() error {
	until := time.Duration(c.throttledUntil.Load())
	if until == 0 {
		return nil
	}
	wait := until - c.s.uptime(c.s.o.Clock.Now())
	if wait <= 0 {
		return nil
	}
	defer c.watchPeer()()
	return c.sleep(wait)
}

// sleep waits for d. It returns an error if the connection ends or the server stops first.
func (c *conn) sleep(d time.Duration) error {
	t := c.s.o.Clock.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C():
		return nil
	case <-c.s.drain:
		return errStopping
	case <-c.ctx.Done():
		return c.ctx.Err()
	}
}

// exceedsConnectionRate reports whether the client's address has exceeded its connection rate
// quota, in which case the caller closes the connection. It first waits until the quota allows
// another connection, because the client will reconnect immediately.
func (c *conn) exceedsConnectionRate() bool {
	wait := c.s.api.Connected(c.host)
	if wait == 0 {
		return false
	}
	c.s.metrics.refusedConnections.Add(1)
	c.s.clients.Report(clientlog.Event{
		Level: zapcore.InfoLevel, Message: "connection refused", Resource: clientlog.NoResource,
		Address: c.host,
		Cause: fmt.Sprintf("throttled: this address exceeded its connection rate quota; retry in %v",
			wait.Round(time.Millisecond)),
	})
	for wait > 0 && !peerClosed(c.nc) {
		if c.sleep(min(wait, peerCheckInterval)) != nil {
			break
		}
		wait -= peerCheckInterval
	}
	return true
}
