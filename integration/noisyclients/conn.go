package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	lengthBytes      = 4         // size of a frame's length prefix
	responseBytesMax = 256 << 20 // larger than any valid response
)

// conn is a connection that closes when its dial context ends, so a client that opens thousands
// need not track them.
type conn struct {
	net.Conn      // socket, or TLS on top of it
	socket        *net.TCPConn
	stopAutoClose func() bool
}

// dial opens a TCP connection. from is the local address, and may be nil.
func dial(ctx context.Context, from net.Addr, addr string) (*conn, error) {
	d := net.Dialer{LocalAddr: from}
	c, err := d.DialContext(ctx, "tcp", addr)
	if err != nil {
		// On a busy machine, the context may be cancelled some time after its deadline.
		if end, ok := ctx.Deadline(); ok && !time.Now().Before(end) {
			<-ctx.Done()
		}
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	// Close with a reset, so that the port does not stay in TIME_WAIT. All programs on a machine share
	// only about 28,000 ephemeral ports.
	socket := c.(*net.TCPConn)
	if err := socket.SetLinger(0); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	closeNow := func() { _ = c.Close() } // unsent data does not matter
	return &conn{Conn: c, socket: socket, stopAutoClose: context.AfterFunc(ctx, closeNow)}, nil
}

// startTLS makes the next read or write start a TLS handshake.
func (c *conn) startTLS(config *tls.Config) { c.Conn = tls.Client(c.socket, config) }

// Close closes the connection before its context ends.
func (c *conn) Close() error {
	c.stopAutoClose()
	return c.socket.Close()
}

// shrink sets the size of the kernel's receive buffer.
func (c *conn) shrink(bytes int) error {
	if err := c.socket.SetReadBuffer(bytes); err != nil {
		return fmt.Errorf("set the receive buffer: %w", err)
	}
	return nil
}

// roundTrip sends a frame and discards the response.
func (c *conn) roundTrip(frame []byte) error { return c.exchange(frame, io.Discard) }

// decodeRoundTrip is like roundTrip, but decodes the response, whose version must not be flexible.
func (c *conn) decodeRoundTrip(frame []byte, response kmsg.Response) error {
	var b bytes.Buffer
	if err := c.exchange(frame, &b); err != nil {
		return err
	}
	return response.ReadFrom(b.Bytes()[4:]) // after the correlation ID
}

func (c *conn) exchange(frame []byte, response io.Writer) error {
	if _, err := c.Write(frame); err != nil {
		return fmt.Errorf("write a request of %d bytes: %w", len(frame), err)
	}
	return c.receive(response)
}

// receive copies one response to w.
func (c *conn) receive(w io.Writer) error {
	var length [lengthBytes]byte
	if _, err := io.ReadFull(c, length[:]); err != nil {
		return fmt.Errorf("read the length of a response: %w", err)
	}
	n := int64(binary.BigEndian.Uint32(length[:]))
	if n < 4 || n > responseBytesMax {
		return fmt.Errorf("response of %d bytes, want 4 to %d", n, responseBytesMax)
	}
	if _, err := io.CopyN(w, c, n); err != nil {
		return fmt.Errorf("read a response of %d bytes: %w", n, err)
	}
	return nil
}

// frame encodes a request with its length prefix and header.
func frame(r kmsg.Request) []byte { return frameFrom("guard", r) }

// frameFrom is like frame, with a custom client ID.
func frameFrom(clientID string, r kmsg.Request) []byte {
	return kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID)).AppendRequest(nil, r, 1)
}
