package httpserver

import (
	"container/list"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/process"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// ConnectionsMin is the smallest connection limit, however low the file descriptor limit is.
	ConnectionsMin = 4
	// loopbackSpare is the number of loopback connections that are admitted beyond the limit, so that
	// the local operator can connect.
	loopbackSpare = 8
	// evictAfter is how long a connection must have been idle to be evicted. A client that has just
	// got a response is likely to be sending its next request.
	evictAfter = time.Second

	// HTTP connections may use 1/fdDivisor of the file descriptors. Those of workers may use what is
	// left after 1/logFDDivisor for the logs and otherFDs for the rest, if that is more.
	fdDivisor, logFDDivisor, otherFDs = 8, 3, 2048
	// Long polls leave 1/unpolledDivisor of the connections to other requests. They leave at least
	// unpolledMin, or half of a small limit.
	unpolledDivisor, unpolledMin = 16, 64
)

// ConnectionsFor returns the configured connection limit, reduced if the file descriptor limit is
// low.
func ConnectionsFor(configured int64) int {
	if fds, ok := process.FDLimit(); ok {
		configured = min(configured, max(fds/fdDivisor, ConnectionsMin))
	}
	return int(configured)
}

// WorkersFor is like ConnectionsFor, for the connections of workers.
func WorkersFor(configured int64) int {
	if fds, ok := process.FDLimit(); ok {
		configured = min(configured, max(fds-fds/logFDDivisor-otherFDs, fds/fdDivisor, ConnectionsMin))
	}
	return int(configured)
}

// PollsFor returns how many connections may wait in long polls.
func PollsFor(connections int) int {
	return connections - max(connections/unpolledDivisor, min(unpolledMin, connections/2))
}

// connections is a listener that limits the number of open HTTP connections, because each uses a
// file descriptor that the logs may need.
//
// At the limit, a new connection waits, and later ones wait in the kernel's backlog. Room is made
// only between requests: the connection that has been idle longest is evicted, and responses close
// their connections. A connection that sends no request ends with headerTimeout. Nothing tells
// what a connection is for until its first request, so all kinds share one limit: a smaller one for
// new connections would let a pool of unused ones hold up the health probes.
type connections struct {
	net.Listener
	max       int
	clock     clock.Clock
	isCrowded atomic.Bool // a new connection is waiting
	changed   task.Signal // signaled when a connection closes or becomes idle
	closed    chan struct{}
	closeOnce sync.Once

	mu struct {
		lockorder.Mutex[lockorder.HTTPConnections]
		// open has at most max + loopbackSpare entries. The value is nil unless the connection is idle.
		open map[net.Conn]*list.Element
		idle list.List // of idleConn, oldest first
	}
}

type idleConn struct {
	conn  net.Conn
	since time.Time
}

func limitConnections(l net.Listener, limit int) *connections {
	c := &connections{
		Listener: l, max: limit, changed: task.NewSignal(), closed: make(chan struct{}),
		clock: clock.Real(),
	}
	c.mu.open = map[net.Conn]*list.Element{}
	return c
}

// count returns the number of open connections.
func (c *connections) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.mu.open)
}

// Accept implements net.Listener. Only one goroutine may call it.
func (c *connections) Accept() (net.Conn, error) {
	conn, err := c.Listener.Accept()
	if err != nil {
		return nil, err
	}
	defer c.isCrowded.Store(false)
	for wait := c.admit(conn); wait > 0; wait = c.admit(conn) {
		c.isCrowded.Store(true)
		timer := c.clock.NewTimer(wait)
		select {
		case <-c.changed:
			timer.Stop()
		case <-timer.C():
		case <-c.closed:
			timer.Stop()
			_ = socketOf(conn).Close()
			return nil, net.ErrClosed
		}
	}
	return conn, nil
}

// Close implements net.Listener.
func (c *connections) Close() error {
	c.closeOnce.Do(func() { close(c.closed) })
	return c.Listener.Close()
}

// admit adds a connection and returns 0, or else returns the time after which to try again.
func (c *connections) admit(conn net.Conn) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	wait := evictAfter
	for len(c.mu.open) >= c.max && c.mu.idle.Len() > 0 {
		oldest, _ := c.mu.idle.Front().Value.(idleConn)
		if left := evictAfter - c.clock.Now().Sub(oldest.since); left > 0 {
			wait = left
			break
		}
		c.mu.idle.Remove(c.mu.idle.Front())
		delete(c.mu.open, oldest.conn)
		_ = socketOf(oldest.conn).Close() // The connection's goroutine then exits.
	}
	limit := c.max
	if IsLoopback(conn.RemoteAddr()) {
		limit += loopbackSpare
	}
	if len(c.mu.open) >= limit {
		return wait
	}
	c.mu.open[conn] = nil
	return 0
}

// socketOf returns the connection below TLS. Closing a TLS connection sends an alert, which may
// block.
func socketOf(conn net.Conn) net.Conn {
	if encrypted, ok := conn.(*tls.Conn); ok {
		return encrypted.NetConn()
	}
	return conn
}

// onStateChange is the http.Server.ConnState hook.
func (c *connections) onStateChange(conn net.Conn, state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	idle, isOpen := c.mu.open[conn]
	if !isOpen { // The connection has been evicted.
		return
	}
	if idle != nil {
		c.mu.idle.Remove(idle)
	}
	switch state {
	case http.StateNew, http.StateActive:
		c.mu.open[conn] = nil
		return
	case http.StateIdle:
		c.mu.open[conn] = c.mu.idle.PushBack(idleConn{conn, c.clock.Now()})
	case http.StateClosed, http.StateHijacked:
		delete(c.mu.open, conn)
	}
	c.changed.Notify()
}

// takingTurns makes responses close their connections while another connection waits. Busy clients
// would otherwise keep it out for good.
func (c *connections) takingTurns(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c.isCrowded.Load() {
			w.Header().Set("Connection", "close")
		}
		next.ServeHTTP(w, r)
	})
}

// IsLoopback reports whether addr is a TCP loopback address.
func IsLoopback(addr net.Addr) bool {
	tcp, ok := addr.(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}
