package httpserver

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/kafkaproto/auth"
)

// These limits count the bytes on the wire until a request's header has arrived. They include a TLS
// handshake, and the start of the body if it is read ahead.
const (
	headerBytesMax   = 2 * auth.TokenBytesMax
	headerBytesUsual = 20 << 10
	// largeHeadersMax limits the connections that are receiving more than headerBytesUsual, and so the
	// memory of clients that have not authenticated. Others wait.
	largeHeadersMax = 128
	// discardBytesMax limits what is read of a refused request, so that its sender gets the response
	// instead of a reset.
	discardBytesMax = 16 << 20
)

var errLargeHeader = fmt.Errorf("the request's header is larger than %d KiB; %s",
	headerBytesMax>>10, auth.TokenLimitAdvice)

// headerListener limits the headers of requests. Package http has no bound for all connections
// together, and its refusal names no limit and has no hook. The listener lies below the TLS layer.
type headerListener struct {
	net.Listener
	slots chan struct{} // has an element for each large header
}

func limitHeaders(l net.Listener) headerListener {
	return headerListener{l, make(chan struct{}, largeHeadersMax)}
}

// Accept implements net.Listener.
func (l headerListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &headerConn{Conn: conn, slots: l.slots}, nil
}

// headerConn is a connection of a headerListener.
type headerConn struct {
	net.Conn
	slots     chan struct{}
	hasHeader atomic.Bool
	// Only the connection's goroutine uses these fields.
	received           int
	hasSlot, isRefused bool
}

// Read implements net.Conn.
func (c *headerConn) Read(p []byte) (int, error) {
	switch {
	case c.hasHeader.Load():
		return c.Conn.Read(p)
	case c.received >= headerBytesMax:
		c.isRefused = true
		return 0, errLargeHeader
	case c.received >= headerBytesUsual && !c.hasSlot:
		c.slots <- struct{}{} // Each holder has a read deadline.
		c.hasSlot = true
	}
	n, err := c.Conn.Read(p)
	c.received += n
	return n, err
}

// endHeader is part of the http.Server.ConnState hook. A connection becomes active when its header
// has been read or has failed.
func (o *Options) endHeader(conn net.Conn, state http.ConnState) {
	socket := socketOf(conn)
	if slotted, ok := socket.(*slottedConn); ok {
		socket = slotted.Conn
	}
	c, _ := socket.(*headerConn)
	if c.hasSlot {
		<-c.slots
	}
	c.received, c.hasSlot = 0, false
	c.hasHeader.Store(state == http.StateActive)
	if c.isRefused && state == http.StateActive {
		text := errLargeHeader.Error()
		o.Gate.HeaderTooLarge(conn.RemoteAddr().String(), text)
		fmt.Fprintf(conn, "HTTP/1.1 431 Request Header Fields Too Large\r\nConnection: close\r\n"+
			"Content-Type: text/plain\r\nContent-Length: %d\r\n\r\n%s\n", len(text)+1, text)
		_, _ = io.CopyN(io.Discard, c.Conn, discardBytesMax) // The header's deadline still holds.
		_ = c.Close()
	}
}
