package peer

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
)

const (
	complaintEvery = time.Minute
	complaintsMax  = 1024 // and so the most lines in a minute
)

// fault is an error that an operator can mend, with a text that says how.
type fault struct {
	cause string // the same for all repetitions, unlike the text
	text  string
}

func (f *fault) Error() string { return f.text }

func faultf(cause, format string, args ...any) error {
	return &fault{cause: cause, text: fmt.Sprintf(format, args...)}
}

type complaint struct{ who, cause string }

// complaints keeps a peer that tries again and again from filling the log.
type complaints struct {
	clock clock.Clock
	mu    lockorder.Mutex[lockorder.Leaf]
	made  map[complaint]time.Duration // by Clock.Elapsed
}

// due reports whether to log a cause now.
func (c *complaints) due(who, cause string) bool {
	now, key := c.clock.Elapsed(), complaint{who, cause}
	old := func(_ complaint, at time.Duration) bool { return now-at >= complaintEvery }
	c.mu.Lock()
	defer c.mu.Unlock()
	if at, ok := c.made[key]; ok && !old(key, at) {
		return false
	}
	if len(c.made) >= complaintsMax {
		if maps.DeleteFunc(c.made, old); len(c.made) >= complaintsMax {
			return false
		}
	}
	if c.made == nil {
		c.made = make(map[complaint]time.Duration)
	}
	c.made[key] = now
	return true
}

// complainOfCaller logs a fault of a connection that was accepted. Other errors are its mere end.
func (n *Network) complainOfCaller(remote net.Addr, err error) {
	f, ok := errors.AsType[*fault](err)
	if !ok {
		return
	}
	host, _, _ := net.SplitHostPort(remote.String())
	if n.complaints.due(host, f.cause) {
		n.o.Logger.Warn("closed a connection to the peer port",
			zap.Stringer("remote", remote), zap.Error(err))
	}
}

// complainOfDial logs why a dial has failed, unless it has lately, and reports whether it did.
func (n *Network) complainOfDial(addr string, err error) bool {
	level, cause := zap.InfoLevel, "unreachable"
	if f, ok := errors.AsType[*fault](err); ok {
		level, cause, err = zap.WarnLevel, f.cause, f
	}
	if !n.complaints.due(addr, cause) {
		return false
	}
	n.o.Logger.Log(level, "a peer is unreachable", zap.String("peer", addr), zap.Error(err))
	return true
}
