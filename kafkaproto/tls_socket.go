package kafkaproto

import (
	"cmp"
	"errors"
	"io"
	"net"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

const (
	// readAheadBytes is the most that one system call reads from a busy TLS connection.
	readAheadBytes = 256 << 10
	// readAheadBuffersMax limits the read-ahead buffers of all connections. A connection that gets
	// none reads about one record at a time.
	readAheadBuffersMax = 64
)

var errControlRecords = errors.New("the client requested too many TLS key updates")

// tlsSocket lies between crypto/tls and the socket. crypto/tls reads and writes one record at a
// time, and tlsSocket combines many records into each system call.
type tlsSocket struct {
	net.Conn
	s   *Server
	raw syscall.RawConn // nil if Conn is not a socket

	// The reader owns these fields.
	login  *tlsLogin // nil once the client has authenticated
	cursor recordCursor
	isBusy bool   // the last read suggests that more bytes are waiting
	ahead  []byte // the read-ahead buffer; nil whenever unread is empty
	unread []byte // the part of ahead that crypto/tls has not read yet

	// isEstablished is set after the handshake, before the writer goroutine exists.
	isEstablished bool
	// queue holds the encrypted records that the writer sends next. The reader adds to it too, when
	// crypto/tls responds to a key update.
	queue struct {
		lockorder.Mutex[lockorder.Leaf]
		records []byte
	}
}

// Read implements net.Conn. It returns bytes that were read ahead even after the read deadline. A
// timeout therefore proves that the next request can come only from the socket, which idleWaiter
// relies on.
func (t *tlsSocket) Read(p []byte) (int, error) {
	if t.login != nil {
		n, err := t.login.read(p, !t.isEstablished)
		t.cursor.skip(p[:n])
		return n, err
	}
	if t.ahead == nil && t.isBusy && t.raw != nil {
		if err := t.readAhead(); err != nil {
			return 0, err
		}
	}
	if t.ahead == nil {
		p = p[:min(len(p), cmp.Or(t.cursor.left, readBufferBytes))]
		n, err := t.Conn.Read(p)
		t.cursor.skip(p[:n])
		t.isBusy = n == len(p)
		return n, err
	}
	n := t.cursor.advance(t.unread[:min(len(p), len(t.unread))])
	copy(p, t.unread[:n])
	t.unread = t.unread[n:]
	if len(t.unread) == 0 {
		t.releaseAhead()
	}
	return n, nil
}

// readAhead fills a read-ahead buffer, unless all are in use. It holds no buffer while it waits, so
// a stalled client cannot keep one.
func (t *tlsSocket) readAhead() error {
	var failed error
	err := t.raw.Read(func(fd uintptr) (done bool) {
		if !t.s.readAheadSlots.tryAcquire() {
			return true
		}
		t.ahead = t.s.buffers.get(readAheadBytes)[:readAheadBytes]
		n, err := unix.Read(int(fd), t.ahead)
		for errors.Is(err, unix.EINTR) {
			n, err = unix.Read(int(fd), t.ahead)
		}
		if n > 0 {
			t.unread, t.isBusy = t.ahead[:n], n >= recordBytes
			return true
		}
		t.releaseAhead()
		if errors.Is(err, unix.EAGAIN) {
			return false // The poller retries when the socket is readable, until the deadline.
		}
		if failed = err; err == nil {
			failed = io.EOF
		}
		return true
	})
	if err != nil {
		return err // Unwrapped, because crypto/tls survives a timeout only if it is a net.Error.
	}
	return failed
}

func (t *tlsSocket) releaseAhead() {
	if t.ahead != nil {
		t.s.buffers.put(t.ahead)
		t.ahead, t.unread = nil, nil
		t.s.readAheadSlots.release()
	}
}

// Write implements net.Conn. After the handshake it only queues the record, so the reader never
// blocks on a write. TLS allows the response to a key update to wait for the next application data.
func (t *tlsSocket) Write(record []byte) (int, error) {
	if !t.isEstablished {
		t.login.releaseCPU()
		return t.Conn.Write(record)
	}
	t.queue.Lock()
	defer t.queue.Unlock()
	if t.queue.records == nil {
		t.queue.records = t.s.buffers.get(0)
	}
	if len(record) > cap(t.queue.records)-len(t.queue.records) {
		return 0, errControlRecords
	}
	t.queue.records = append(t.queue.records, record...)
	return len(record), nil
}

// reserve makes room in the queue for n bytes of plaintext, and for the headers, padding and
// authentication tags of their records.
func (t *tlsSocket) reserve(n int) {
	t.queue.Lock()
	defer t.queue.Unlock()
	t.queue.records = t.s.buffers.move(t.queue.records, len(t.queue.records)+n+n/32+1024)
}

// take empties the queue. The caller returns the result to the buffer pool.
func (t *tlsSocket) take() (records []byte) {
	t.queue.Lock()
	defer t.queue.Unlock()
	records, t.queue.records = t.queue.records, nil
	return records
}
