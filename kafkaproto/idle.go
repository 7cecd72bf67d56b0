package kafkaproto

import (
	"bufio"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// releaseBufferAfter is the idle time after which a connection returns its read buffer to the pool.
// In a large deployment, most connections are idle nearly all the time.
const releaseBufferAfter = time.Second

// readerPool recycles the read buffers of connections.
type readerPool struct{ sync.Pool } // holds *bufio.Reader

func (p *readerPool) get(in io.Reader) *bufio.Reader {
	if r, ok := p.Get().(*bufio.Reader); ok {
		r.Reset(in)
		return r
	}
	return bufio.NewReaderSize(in, readBufferBytes)
}

// idleWaiter lets a connection wait for input without holding a read buffer.
type idleWaiter struct {
	pool *readerPool
	in   io.Reader
	raw  syscall.RawConn
}

// newIdleWaiter returns nil if nc is not a socket. Requests are read from in, which is nc itself
// or the TLS connection on top of it.
func (p *readerPool) newIdleWaiter(nc net.Conn, in io.Reader) *idleWaiter {
	raw := rawConnOf(nc)
	if raw == nil {
		return nil
	}
	return &idleWaiter{pool: p, in: in, raw: raw}
}

// putReader returns a read buffer to the pool and discards its content.
func (r *idleWaiter) putReader(in *bufio.Reader) {
	in.Reset(nil) // Drop the reference to the connection.
	r.pool.Put(in)
}

// wait blocks until the socket has data or an EOF to read, or until the read deadline. The
// caller must first see a read time out, which proves that TLS holds no complete record.
func (r *idleWaiter) wait() error {
	return r.raw.Read(func(fd uintptr) (done bool) {
		poll := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		n, err := unix.Poll(poll, 0)
		for errors.Is(err, unix.EINTR) { // A signal can interrupt even a non-blocking poll.
			n, err = unix.Poll(poll, 0)
		}
		return n > 0 || err != nil // The next read reports any error.
	})
}

func (r *idleWaiter) getReader() *bufio.Reader { return r.pool.get(r.in) }
