package kafkaproto

import (
	"crypto/tls"
	"errors"
	"fmt"
	"runtime"
)

// crypto/tls buffers an incomplete handshake message outside the memory budget, even after the
// handshake. These limits bound that memory for clients that have not authenticated.
const (
	// loginBytesUsual is enough for a handshake with a certificate chain, or for a typical token.
	loginBytesUsual = 16 << 10
	// largeLoginsMax limits the connections that have sent more than loginBytesUsual. Others wait.
	largeLoginsMax = 128
	// handshakeBytesMax is what a login may send in addition to its largest frame.
	handshakeBytesMax = 64 << 10
)

// errHandshake means that the TLS handshake failed.
var errHandshake = errors.New("TLS handshake failed")

// handshakesMax returns how many handshakes may compute at the same time. The other half of the
// cores stays available to established connections. GOMAXPROCS can exceed the number of cores.
func handshakesMax() int { return max(1, min(runtime.GOMAXPROCS(0), runtime.NumCPU())/2) }

// tlsLogin limits the CPU time and memory of a TLS connection until its client has authenticated.
// The reader owns it.
type tlsLogin struct {
	c        *conn
	received int
	hasCPU   bool // holds one of Server.handshakeSlots
	isLarge  bool // holds one of Server.largeLoginSlots
}

// read reads from the socket. During the handshake, it then waits for a slot in which crypto/tls
// processes the bytes. The slot is released before the next read or write, so a stalled client
// never holds one.
func (l *tlsLogin) read(p []byte, inHandshake bool) (int, error) {
	c := l.c
	l.releaseCPU()
	if limit := handshakeBytesMax + c.loginFrameLimit(); l.received >= limit {
		return 0, fmt.Errorf("the client sent more than %d KiB before authentication", limit>>10)
	}
	if l.received >= loginBytesUsual && !l.isLarge {
		if err := c.s.largeLoginSlots.acquire(c.ctx); err != nil {
			return 0, err
		}
		l.isLarge = true
	}
	n, err := c.nc.Read(p[:min(len(p), readBufferBytes)])
	l.received += n
	if err != nil || !inHandshake {
		return n, err
	}
	if err := c.s.handshakeSlots.acquire(c.ctx); err != nil {
		return 0, err
	}
	l.hasCPU = true
	return n, nil
}

func (l *tlsLogin) releaseCPU() {
	if l.hasCPU {
		l.hasCPU = false
		l.c.s.handshakeSlots.release()
	}
}

// endLogin lifts the limits of tlsLogin. It is idempotent.
func (t *tlsSocket) endLogin() {
	if t.login != nil && t.login.isLarge {
		t.s.largeLoginSlots.release()
	}
	t.login = nil
}

// handshake establishes TLS. The login timer ends a handshake that stalls.
func (c *conn) handshake() error {
	socket := &tlsSocket{Conn: c.nc, s: c.s, raw: rawConnOf(c.nc), login: &tlsLogin{c: c}}
	c.tls = &tlsStream{conn: tls.Server(socket, c.listener.tls), socket: socket}
	result := make(chan error)
	// A handshake needs a large stack, which the reader would keep. This goroutine ends with the
	// handshake, and the reader waits for it.
	go func() { result <- guard(c.tls.conn.Handshake) }()
	err := <-result
	socket.login.releaseCPU()
	if notTLS, ok := errors.AsType[tls.RecordHeaderError](err); ok && notTLS.Conn != nil {
		return fmt.Errorf("%w: the client does not use TLS; set security.protocol=%s", errHandshake,
			c.listener.Protocol.KafkaName())
	}
	if err != nil {
		return fmt.Errorf("%w: %w", errHandshake, err)
	}
	socket.isEstablished = true
	return nil
}
