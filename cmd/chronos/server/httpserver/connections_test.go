package httpserver

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/log/clock"
)

// A client with an event loop opens all its connections before it writes to any, and keeps them open.
func TestABurstBeyondTheLimitIsServed(t *testing.T) {
	const limit, burst = 8, 100
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	web := Start(listener, Options{
		Health: health.NewProbes(), Metrics: prometheus.NewRegistry(), ConnectionsMax: limit, Logger: zap.NewNop(),
		API: http.NotFoundHandler(),
	})
	defer web.Close()
	var all []net.Conn
	for range burst {
		conn, err := net.Dial("tcp", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		all = append(all, conn)
	}
	var clients sync.WaitGroup
	for i, conn := range all {
		clients.Go(func() {
			fmt.Fprint(conn, "GET /health/live HTTP/1.1\r\nHost: localhost\r\n\r\n")
			response, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil {
				t.Errorf("connection %d got no response: %v", i, err)
				return
			}
			defer response.Body.Close()
			if open, _ := web.Connections(); response.StatusCode != http.StatusOK || open > limit+loopbackSpare {
				t.Errorf("connection %d got %s while %d were open", i, response.Status, open)
			}
		})
	}
	clients.Wait()
}

// fakeConn is a connection with a given remote address.
type fakeConn struct {
	net.Conn
	from   net.Addr
	closed bool
}

func connFrom(ip string) *fakeConn {
	return &fakeConn{from: &net.TCPAddr{IP: net.ParseIP(ip), Port: 1}}
}

func (c *fakeConn) RemoteAddr() net.Addr { return c.from }

func (c *fakeConn) Close() error {
	c.closed = true
	return nil
}

func TestOnlyIdleConnectionsAreEvicted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := limitConnections(nil, 3)
		silent, active := connFrom("192.0.2.1"), connFrom("192.0.2.1")
		idle, next := connFrom("192.0.2.1"), connFrom("192.0.2.2")
		for conn, state := range map[*fakeConn]http.ConnState{
			silent: http.StateNew, active: http.StateActive, idle: http.StateIdle,
		} {
			c.admit(conn)
			c.onStateChange(conn, state)
		}
		wait := c.admit(next)
		if wait != evictAfter || idle.closed {
			t.Fatalf("the wait is %v; evicted just after a response: %v", wait, idle.closed)
		}
		advance(wait)
		if wait = c.admit(next); wait != 0 || !idle.closed {
			t.Fatalf("the wait is %v; evicted: %v", wait, idle.closed)
		}
		c.onStateChange(idle, http.StateClosed) // net/http reports this for the evicted connection
		advance(time.Minute)
		if c.admit(connFrom("192.0.2.3")) == 0 || silent.closed || active.closed || c.count() != 3 {
			t.Errorf("closed: silent %v, active %v; %d are open", silent.closed, active.closed, c.count())
		}
		for i := range loopbackSpare + 1 {
			if isAdmitted := c.admit(connFrom("127.0.0.1")) == 0; isAdmitted != (i < loopbackSpare) {
				t.Errorf("local connection %d is admitted: %v", i, isAdmitted)
			}
		}
	})
}

func TestPollsLeaveConnectionsForOtherRequests(t *testing.T) {
	for connections, want := range map[int]int{ConnectionsMin: 2, 256: 192, 16384: 15360} {
		if got := PollsFor(connections); got != want {
			t.Errorf("%d connections allow %d polls, want %d", connections, got, want)
		}
	}
}

// advance moves the fake time of a synctest bubble.
func advance(d time.Duration) { <-clock.Real().NewTimer(d).C() }
