package kafkaproto

import (
	"net"
	"syscall"
)

// watchPeer aborts the connection if the client disconnects while the server is not reading and
// responses are pending. Those requests hold memory that other clients may need. The caller ends
// the watch with stop.
//
// The EOF is queued behind unread bytes, so watchPeer polls the kernel for it. If the client's
// kernel still has bytes that did not fit in our receive buffer, the disconnect shows only when
// that kernel resets the connection, after about a minute.
func (c *conn) watchPeer() (stop func()) {
	c.working.Add(1)
	stopped := make(chan struct{})
	// The goroutine exits when stop is called or the connection ends.
	go func() {
		t := c.s.o.Clock.NewTimer(peerCheckInterval)
		defer t.Stop()
		for {
			select {
			case <-stopped:
				return
			case <-c.ctx.Done():
				return
			case <-t.C():
			}
			if c.pending.Load() > 0 && peerClosed(c.nc) {
				c.abort()
				return
			}
			t.Reset(peerCheckInterval)
		}
	}()
	return func() {
		c.working.Add(-1)
		close(stopped)
	}
}

// peerClosed reports whether the client has closed its side, even if unread bytes remain. It
// returns false for a connection that is not a socket.
func peerClosed(nc net.Conn) (closed bool) {
	withFD(nc, func(fd uintptr) { closed = hungUp(fd) })
	return closed
}

// withFD calls f with the socket's file descriptor. It does nothing if nc is not a socket or is
// already closed.
func withFD(nc net.Conn, f func(fd uintptr)) {
	if raw := rawConnOf(nc); raw != nil {
		_ = raw.Control(f) // This fails if the connection is closed.
	}
}

// rawConnOf returns nil if nc is not a socket.
func rawConnOf(nc net.Conn) syscall.RawConn {
	if s, ok := nc.(syscall.Conn); ok {
		if raw, err := s.SyscallConn(); err == nil {
			return raw
		}
	}
	return nil
}
