package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// wireTimeout bounds the time from a request to the next response.
const wireTimeout = 2 * time.Minute

// wire is a connection for flexible request versions that reuses its buffers, so that a load
// leaves the CPUs to the server.
type wire struct {
	net.Conn
	out, in []byte
}

func dialWire(ctx context.Context, addr string) (*wire, error) {
	c, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	return &wire{Conn: c}, err
}

func (w *wire) send(req kmsg.Request) error {
	w.out = kmsg.NewRequestFormatter(kmsg.FormatterClientID("bench")).AppendRequest(w.out[:0], req, 0)
	err := w.SetDeadline(time.Now().Add(wireTimeout))
	if err == nil {
		_, err = w.Write(w.out)
	}
	return err
}

// receive decodes the next response into resp, which is valid until the next call.
func (w *wire) receive(resp kmsg.Response) error {
	const headerBytes = 5 // the correlation ID, and no tagged fields
	var length [4]byte
	if _, err := io.ReadFull(w, length[:]); err != nil {
		return fmt.Errorf("read a response: %w", err)
	}
	n := int(binary.BigEndian.Uint32(length[:]))
	if n < headerBytes || n > 2*javaFetchBytes {
		return errors.New("a response has an impossible length")
	}
	w.in = slices.Grow(w.in[:0], n)[:n]
	if _, err := io.ReadFull(w, w.in); err != nil {
		return fmt.Errorf("read a response: %w", err)
	}
	return resp.ReadFrom(w.in[headerBytes:])
}
