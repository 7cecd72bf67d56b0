package httpserver

import (
	"errors"
	"net"
	"os"
	"syscall"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// reservedFDs is the number of file descriptors reserved for HTTP, so that an operator can still
// diagnose a server that has run out of them.
const reservedFDs = 8

// reservedListener accepts connections even when the process has run out of file descriptors. It
// closes a spare descriptor to accept a connection, and reopens the spare when a connection ends.
type reservedListener struct {
	net.Listener

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		spare  []*os.File // at most reservedFDs
		closed bool
	}
}

func reserveFDs(l net.Listener) *reservedListener {
	r := &reservedListener{Listener: l}
	r.refill()
	return r
}

// refill opens spare descriptors until the reserve is full or none is available.
func (l *reservedListener) refill() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for !l.mu.closed && len(l.mu.spare) < reservedFDs {
		f, err := os.Open(os.DevNull)
		if err != nil {
			return // The next connection that ends tries again.
		}
		l.mu.spare = append(l.mu.spare, f)
	}
}

// release closes one spare descriptor. It returns false if none is left.
func (l *reservedListener) release() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := len(l.mu.spare) - 1
	if last < 0 {
		return false
	}
	_ = l.mu.spare[last].Close() // nothing was written to it
	l.mu.spare = l.mu.spare[:last]
	return true
}

// Accept implements net.Listener.
func (l *reservedListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err == nil {
			return &reservedConn{conn, l}, nil
		}
		if !errors.Is(err, syscall.EMFILE) || !l.release() {
			return nil, err
		}
	}
}

// Close implements net.Listener.
func (l *reservedListener) Close() error {
	l.mu.Lock()
	l.mu.closed = true
	l.mu.Unlock()
	for l.release() {
	}
	return l.Listener.Close()
}

// reservedConn is a connection that refills the listener's reserve when it closes.
type reservedConn struct {
	net.Conn
	listener *reservedListener
}

// Close implements net.Conn.
func (c *reservedConn) Close() error {
	err := c.Conn.Close()
	c.listener.refill()
	return err
}
