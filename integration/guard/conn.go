package main

import (
	"context"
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
	net.Conn
	stopAutoClose func() bool
}

func dial(ctx context.Context, addr string) (*conn, error) {
	var d net.Dialer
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
	if err := c.(*net.TCPConn).SetLinger(0); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	closeNow := func() { _ = c.Close() } // unsent data does not matter
	return &conn{Conn: c, stopAutoClose: context.AfterFunc(ctx, closeNow)}, nil
}

// Close closes the connection before its context ends.
func (c *conn) Close() error {
	c.stopAutoClose()
	return c.Conn.Close()
}

// shrink sets the size of the kernel's receive buffer.
func (c *conn) shrink(bytes int) error {
	if err := c.Conn.(*net.TCPConn).SetReadBuffer(bytes); err != nil {
		return fmt.Errorf("set the receive buffer: %w", err)
	}
	return nil
}

// roundTrip sends a frame and discards the response.
func (c *conn) roundTrip(frame []byte) error {
	if _, err := c.Write(frame); err != nil {
		return fmt.Errorf("write a request of %d bytes: %w", len(frame), err)
	}
	return c.skip()
}

// skip reads and discards one response.
func (c *conn) skip() error {
	var length [lengthBytes]byte
	if _, err := io.ReadFull(c, length[:]); err != nil {
		return fmt.Errorf("read the length of a response: %w", err)
	}
	n := int64(binary.BigEndian.Uint32(length[:]))
	if n < 4 || n > responseBytesMax {
		return fmt.Errorf("response of %d bytes, want 4 to %d", n, responseBytesMax)
	}
	if _, err := io.CopyN(io.Discard, c, n); err != nil {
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
