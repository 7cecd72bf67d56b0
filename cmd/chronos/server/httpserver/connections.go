package httpserver

import (
	"crypto/tls"
	"net"
	"net/http"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/process"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// connections limits the number of open HTTP connections, because each uses a file descriptor that
// the logs may need.
//
// At the limit, a new connection evicts the connection that has been idle longest. A connection is
// idle between requests and until it has sent its first request. If all connections are active, a
// new remote connection is closed. A new loopback connection instead evicts the longest-active
// connection, so that the local operator can always connect.
type connections struct {
	max     int
	refused atomic.Int64 // number of connections closed because of the limit

	mu struct {
		lockorder.Mutex[lockorder.HTTPConnections]
		open map[net.Conn]connection // at most max entries
		seq  int64                   // incremented on each state change
	}
}

// connection is the state of one open connection.
type connection struct {
	idle  bool
	since int64 // value of seq at the last state change
}

// ConnectionsMin is the smallest connection limit, however low the file descriptor limit is.
const ConnectionsMin = 4

// fdDivisor limits HTTP connections to 1/fdDivisor of the process's file descriptors.
const fdDivisor = 8

// ConnectionsFor returns the configured connection limit, reduced if the file descriptor limit is
// low.
func ConnectionsFor(configured int64) int {
	if limit, ok := process.FDLimit(); ok {
		configured = min(configured, max(limit/fdDivisor, ConnectionsMin))
	}
	return int(configured)
}

func newConnections(limit int) *connections {
	c := &connections{max: limit}
	c.mu.open = make(map[net.Conn]connection)
	return c
}

// count returns the number of open connections.
func (c *connections) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.mu.open)
}

// onStateChange is the http.Server.ConnState hook. It runs on the connection's goroutine or on the
// accepting goroutine.
func (c *connections) onStateChange(conn net.Conn, state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.mu.open[conn]; !known && state != http.StateNew {
		return // The connection has been evicted.
	}
	switch state {
	case http.StateNew:
		if !c.admitLocked(conn) {
			return
		}
	case http.StateClosed, http.StateHijacked:
		delete(c.mu.open, conn)
		return
	case http.StateActive, http.StateIdle:
	}
	c.mu.seq++
	c.mu.open[conn] = connection{idle: state != http.StateActive, since: c.mu.seq}
}

// admitLocked closes one connection if the limit is reached, and reports whether the new connection
// stays open.
func (c *connections) admitLocked(incoming net.Conn) bool {
	if len(c.mu.open) < c.max {
		return true
	}
	c.refused.Add(1)
	victim := c.longestLocked(true)
	if victim == nil && IsLoopback(incoming.RemoteAddr()) {
		victim = c.longestLocked(false)
	}
	if victim == nil {
		victim = incoming
	}
	delete(c.mu.open, victim)
	socket := victim
	if encrypted, ok := victim.(*tls.Conn); ok {
		socket = encrypted.NetConn() // Closing a TLS connection sends an alert, which may block.
	}
	_ = socket.Close() // The connection's goroutine then exits.
	return victim != incoming
}

// longestLocked returns the connection that has been idle longest or, if idle is false, active
// longest. It returns nil if no connection is in that state.
func (c *connections) longestLocked(idle bool) net.Conn {
	var longest net.Conn
	var since int64
	for conn, one := range c.mu.open {
		if one.idle == idle && (longest == nil || one.since < since) {
			longest, since = conn, one.since
		}
	}
	return longest
}

// IsLoopback reports whether addr is a TCP loopback address.
func IsLoopback(addr net.Addr) bool {
	tcp, ok := addr.(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}
