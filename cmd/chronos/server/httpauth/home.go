package httpauth

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/replication/cluster"
)

// homeTimeout limits the wait for another broker.
const homeTimeout = 2 * time.Second

// These are the operations of a homeRequest. They are part of the protocol.
const (
	findSession  = "find"
	endSession   = "end"
	spendAttempt = "spend"
)

// homeRequest goes to the home of a cookie, which is the broker that has set it.
type homeRequest struct {
	Operation string `json:"operation"`
	Key       []byte `json:"key"` // the hash of the cookie's value, which cannot be used to log in
	// Process and BegunMs are those of a login attempt.
	Process string `json:"process,omitempty"`
	BegunMs int64  `json:"begun_ms,omitempty"`
}

type homeResponse struct {
	// IsValid reports that the session exists, or that the attempt had not been used.
	IsValid   bool     `json:"is_valid"`
	Principal string   `json:"principal,omitempty"`
	Groups    []string `json:"groups,omitempty"`
}

var homeMethod = cluster.Method[homeRequest, homeResponse]{
	Name: "console session", Timeout: homeTimeout,
}

// homeCaller sends a request to another broker.
type homeCaller func(ctx context.Context, node int32, q *homeRequest) (homeResponse, error)

// JoinCluster makes the sessions of all brokers valid at this gate, and the reverse. The broker
// must be open.
func (g *Gate) JoinCluster(b *cluster.Broker) {
	homeMethod.Serve(b, g.serveHome)
	call := homeCaller(func(ctx context.Context, node int32, q *homeRequest) (homeResponse, error) {
		return homeMethod.Begin(b, node, q).WaitFor(ctx, homeTimeout)
	})
	g.callHome.Store(&call)
}

// homeOf returns the node ID with which the value of a cookie begins.
func homeOf(value string) (node int32, ok bool) {
	text, _, found := strings.Cut(value, ".")
	n, err := strconv.ParseUint(text, 10, 31)
	return int32(n), found && err == nil
}

// askHome sends a request about a cookie to its home. The response is never cached, so a session
// ends at all brokers at the same moment.
func (g *Gate) askHome(ctx context.Context, value string, q homeRequest) (homeResponse, error) {
	key, call := keyOf(value), g.callHome.Load()
	q.Key = key[:]
	switch node, ok := homeOf(value); {
	case ok && node == g.o.Node:
		return g.serveHome(ctx, &q)
	case ok && call != nil:
		return (*call)(ctx, node, &q)
	default:
		return homeResponse{}, nil
	}
}

func (g *Gate) serveHome(_ context.Context, q *homeRequest) (homeResponse, error) {
	if len(q.Key) != len(cookieKey{}) {
		return homeResponse{}, errors.New("the key of a session has the wrong length")
	}
	switch key := cookieKey(q.Key); q.Operation {
	case findSession:
		id, ok := g.ownSession(key)
		return homeResponse{IsValid: ok, Principal: id.Principal, Groups: id.Groups.Names()}, nil
	case endSession:
		g.sessions.remove(key)
		return homeResponse{}, nil
	case spendAttempt:
		isFirst := q.Process == g.process && g.spent.add(key, q.BegunMs, g.runningMs())
		return homeResponse{IsValid: isFirst}, nil
	default:
		return homeResponse{}, fmt.Errorf("unknown operation %.40q on a session", q.Operation)
	}
}
