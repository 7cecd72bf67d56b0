package httpserver

import (
	"errors"
	"net"
	"os"
	"syscall"

	"github.com/chronosdb/chronosdb/log/lockorder"
)

// reserved is how many file handles are kept back for the HTTP side, so that somebody can still
// ask a server what is wrong with it when all others are taken.
const reserved = 8

// reservedListener accepts connections also when the process has run out of file handles: it closes
// one of those that it holds for that, and takes it again when a connection ends.
type reservedListener struct {
	net.Listener

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		spare  []*os.File // reserved at most
		closed bool
	}
}

func reserveHandles(l net.Listener) *reservedListener {
	r := &reservedListener{Listener: l}
	r.refill()
	return r
}

// refill takes handles back, as far as there are any.
func (l *reservedListener) refill() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for !l.mu.closed && len(l.mu.spare) < reserved {
		f, err := os.Open(os.DevNull)
		if err != nil {
			return // The next connection that ends tries again.
		}
		l.mu.spare = append(l.mu.spare, f)
	}
}

// release gives up one handle; false means that there is none.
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

// reservedConn is a connection whose handle may be one of the reserve.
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
