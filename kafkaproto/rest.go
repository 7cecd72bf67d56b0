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

// restsAfter is how long a peer says nothing before its connection gives its buffer to others. Most
// connections of a large service rest nearly always.
const restsAfter = time.Second

// readerPool has buffers that connections are read into.
type readerPool struct{ sync.Pool } // of *bufio.Reader

func (p *readerPool) get(in io.Reader) *bufio.Reader {
	if r, ok := p.Get().(*bufio.Reader); ok {
		r.Reset(in)
		return r
	}
	return bufio.NewReaderSize(in, readBufferBytes)
}

// rest is how a connection waits for its peer without a buffer.
type rest struct {
	pool *readerPool
	nc   net.Conn
	raw  syscall.RawConn
}

// restOf returns nil for a connection that is none of the system's.
func (p *readerPool) restOf(nc net.Conn) *rest {
	s, ok := nc.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := s.SyscallConn()
	if err != nil {
		return nil // It is closed, as the first read finds.
	}
	return &rest{pool: p, nc: nc, raw: raw}
}

// begin gives a buffer back in which nothing is left.
func (r *rest) begin(in *bufio.Reader) {
	in.Reset(nil) // It does not keep the connection.
	r.pool.Put(in)
}

// wait ends when there is something to be read, if only the end, or with the connection's deadline.
func (r *rest) wait() error {
	return r.raw.Read(func(fd uintptr) (done bool) {
		poll := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
		n, err := unix.Poll(poll, 0)
		for errors.Is(err, unix.EINTR) { // A signal interrupts even a poll that does not wait.
			n, err = unix.Poll(poll, 0)
		}
		return n > 0 || err != nil // What is wrong is found by the read that follows.
	})
}

func (r *rest) end() *bufio.Reader { return r.pool.get(r.nc) }
