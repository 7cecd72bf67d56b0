package peer

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	logInterval = time.Minute
	logKeysMax  = 1024 // also the maximum number of lines per minute
)

// fault is an error that an operator can fix. Its text says how.
type fault struct {
	cause string // rate-limiting key; unlike text, it is the same for each repetition
	text  string
}

func (f *fault) Error() string { return f.text }

func faultf(cause, format string, args ...any) error {
	return &fault{cause: cause, text: fmt.Sprintf(format, args...)}
}

type logKey struct{ addr, cause string }

// logLimiter allows one log line per address and cause in each logInterval, so that a retrying peer
// cannot flood the log.
type logLimiter struct {
	clock      clock.Clock
	mu         lockorder.Mutex[lockorder.Leaf]
	lastLogged map[logKey]time.Duration // in Clock.Elapsed time
}

// allow reports whether cause may be logged for addr, and if so records the time.
func (c *logLimiter) allow(addr, cause string) bool {
	now, key := c.clock.Elapsed(), logKey{addr, cause}
	old := func(_ logKey, at time.Duration) bool { return now-at >= logInterval }
	c.mu.Lock()
	defer c.mu.Unlock()
	if at, ok := c.lastLogged[key]; ok && !old(key, at) {
		return false
	}
	if len(c.lastLogged) >= logKeysMax {
		maps.DeleteFunc(c.lastLogged, old)
		if len(c.lastLogged) >= logKeysMax {
			return false
		}
	}
	if c.lastLogged == nil {
		c.lastLogged = make(map[logKey]time.Duration)
	}
	c.lastLogged[key] = now
	return true
}

// logInboundError logs a fault on an accepted connection. Other errors are ordinary disconnects and
// are ignored.
func (n *Network) logInboundError(remote net.Addr, err error) {
	f, ok := errors.AsType[*fault](err)
	if !ok {
		return
	}
	host, _, _ := net.SplitHostPort(remote.String())
	if n.logLimiter.allow(host, f.cause) {
		n.o.Logger.Warn("closed a connection to the peer port",
			zap.Stringer("remote", remote), zap.Error(err))
	}
}

// logDialError logs a failed dial, subject to the rate limit, and reports whether it logged.
func (n *Network) logDialError(addr string, err error) bool {
	level, cause := zap.InfoLevel, "unreachable"
	if f, ok := errors.AsType[*fault](err); ok {
		level, cause, err = zap.WarnLevel, f.cause, f
	}
	if !n.logLimiter.allow(addr, cause) {
		return false
	}
	n.o.Logger.Log(level, "a peer is unreachable", zap.String("peer", addr), zap.Error(err))
	return true
}
