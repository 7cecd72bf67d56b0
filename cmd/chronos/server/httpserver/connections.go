package httpserver

import (
	"net"
	"net/http"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/process"
	"github.com/chronosdb/chronosdb/log/lockorder"
)

// connections bounds the open connections of the HTTP side, each of which holds a file handle
// that the logs may need. When one more comes, the one that has been quiet longest makes room: it
// is between two requests, or has not sent a whole one yet. If all of them are being answered, the
// newcomer is closed, unless it comes from this machine, whose operator always gets in: then the
// one that has been at work longest is.
type connections struct {
	max     int
	refused atomic.Int64 // how many were closed for want of room

	mu struct {
		lockorder.Mutex[lockorder.HTTPConnections]
		open map[net.Conn]connection // at most max
		turn int64                   // grows with each change of a connection
	}
}

// connection is what is known of one: since when it is quiet, or at work.
type connection struct {
	quiet bool
	since int64 // in turns, which are in order and no time
}

// ConnectionsMin is the lowest bound on connections, however few file handles there are.
const ConnectionsMin = 4

// handlesShare is which part of the process's file handles the HTTP side may take.
const handlesShare = 8

// ConnectionsFor is the number that was chosen, or less where there are few file handles.
func ConnectionsFor(chosen int64) int {
	if limit, ok := process.HandlesMax(); ok {
		chosen = min(chosen, max(limit/handlesShare, ConnectionsMin))
	}
	return int(chosen)
}

func newConnections(most int) *connections {
	c := &connections{max: most}
	c.mu.open = make(map[net.Conn]connection)
	return c
}

// count is how many are open.
func (c *connections) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.mu.open)
}

// changed is called by the HTTP server, from the connection's goroutine or the one that accepts.
func (c *connections) changed(conn net.Conn, state http.ConnState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, known := c.mu.open[conn]; !known && state != http.StateNew {
		return // It was closed to make room.
	}
	switch state {
	case http.StateNew:
		if !c.makeRoomLocked(conn) {
			return
		}
	case http.StateClosed, http.StateHijacked:
		delete(c.mu.open, conn)
		return
	case http.StateActive, http.StateIdle:
	}
	c.mu.turn++
	c.mu.open[conn] = connection{quiet: state != http.StateActive, since: c.mu.turn}
}

// makeRoomLocked closes one connection if there are too many, and says whether it was another one
// than the newcomer.
func (c *connections) makeRoomLocked(newcomer net.Conn) bool {
	if len(c.mu.open) < c.max {
		return true
	}
	c.refused.Add(1)
	leaves := c.longestLocked(true)
	if leaves == nil && IsLoopback(newcomer.RemoteAddr()) {
		leaves = c.longestLocked(false)
	}
	if leaves == nil {
		leaves = newcomer
	}
	delete(c.mu.open, leaves)
	_ = leaves.Close() // its goroutine sees it, and ends
	return leaves != newcomer
}

// longestLocked finds the connection that has been quiet, or at work, for longest; nil if none is.
func (c *connections) longestLocked(quiet bool) net.Conn {
	var longest net.Conn
	var since int64
	for conn, one := range c.mu.open {
		if one.quiet == quiet && (longest == nil || one.since < since) {
			longest, since = conn, one.since
		}
	}
	return longest
}

// IsLoopback tells an address that only this machine reaches, or comes from.
func IsLoopback(addr net.Addr) bool {
	tcp, ok := addr.(*net.TCPAddr)
	return ok && tcp.IP.IsLoopback()
}
