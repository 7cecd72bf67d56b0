package harness

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// Bounds of one raw connection.
const (
	responseBytesMax = 256 << 20
	apiVersionsKey   = 18
)

// Conn is a raw Kafka connection. It sends requests unchanged, in any version, and reads the
// responses in order. It is not safe for concurrent use.
type Conn struct {
	net     net.Conn
	in      *bufio.Reader
	format  *kmsg.RequestFormatter
	next    int32          // correlation ID of the next request
	pending []kmsg.Request // requests that await a response, oldest first
	timeout time.Duration
}

// Dial connects to a server.
func Dial(addr string) (*Conn, error) { return DialTimeout(addr, testenv.Patience) }

// DialTimeout is like Dial, with a custom timeout for the dial and for each read and write.
func DialTimeout(addr string, timeout time.Duration) (*Conn, error) {
	c, err := net.DialTimeout("tcp", addr, timeout)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	conn := NewConn(c)
	conn.timeout = timeout
	return conn, nil
}

// NewConn returns a Conn that uses an open connection, such as one with TLS.
func NewConn(c net.Conn) *Conn {
	return &Conn{
		net:     c,
		in:      bufio.NewReaderSize(c, 64<<10),
		format:  kmsg.NewRequestFormatter(kmsg.FormatterClientID("harness")),
		timeout: testenv.Patience,
	}
}

// RoundTrip sends one request on a new connection and returns the response, of type R.
func RoundTrip[R kmsg.Response](addr string, req kmsg.Request, timeout time.Duration) (R, error) {
	var none R
	c, err := DialTimeout(addr, timeout)
	if err != nil {
		return none, err
	}
	defer func() { _ = c.Close() }() // the result is already known
	resp, err := c.Do(req)
	if err != nil {
		return none, err
	}
	return resp.(R), nil
}

// Close closes the connection.
func (c *Conn) Close() error { return c.net.Close() }

// Send writes one request in its own version, without waiting for the response.
func (c *Conn) Send(req kmsg.Request) error {
	frame := c.format.AppendRequest(nil, req, c.next)
	if err := c.SendFrame(frame); err != nil {
		return fmt.Errorf("send %s: %w", kmsg.NameForKey(req.Key()), err)
	}
	c.next++
	c.pending = append(c.pending, req)
	return nil
}

// SendFrame writes raw bytes. Receive does not expect a response to them.
func (c *Conn) SendFrame(frame []byte) error {
	if err := c.net.SetWriteDeadline(time.Now().Add(c.timeout)); err != nil {
		return fmt.Errorf("set the write deadline: %w", err)
	}
	if _, err := c.net.Write(frame); err != nil {
		return fmt.Errorf("write %d bytes: %w", len(frame), err)
	}
	return nil
}

// Receive reads the response to the oldest pending request.
func (c *Conn) Receive() (kmsg.Response, error) {
	if len(c.pending) == 0 {
		return nil, fmt.Errorf("receive: no request is pending")
	}
	req := c.pending[0]
	want := c.next - int32(len(c.pending))
	c.pending = c.pending[1:]
	body, err := c.readFrame()
	if err != nil {
		return nil, fmt.Errorf("response to %s: %w", kmsg.NameForKey(req.Key()), err)
	}
	if len(body) < 4 || int32(binary.BigEndian.Uint32(body)) != want {
		return nil, fmt.Errorf("response to %s: wrong correlation ID, want %d: %x",
			kmsg.NameForKey(req.Key()), want, body[:min(len(body), 16)])
	}
	body = body[4:]
	resp := req.ResponseKind()
	resp.SetVersion(req.GetVersion())
	if resp.IsFlexible() && req.Key() != apiVersionsKey {
		// The server sends no tagged fields in the header, so their count is a single zero byte.
		if len(body) == 0 || body[0] != 0 {
			return nil, fmt.Errorf("response to %s: header tags %x, want none",
				kmsg.NameForKey(req.Key()), body[:min(len(body), 16)])
		}
		body = body[1:]
	}
	if err := resp.ReadFrom(body); err != nil {
		return nil, fmt.Errorf("decode the response to %s v%d: %w",
			kmsg.NameForKey(req.Key()), req.GetVersion(), err)
	}
	return resp, nil
}

// Do sends one request and reads its response.
func (c *Conn) Do(req kmsg.Request) (kmsg.Response, error) {
	if err := c.Send(req); err != nil {
		return nil, err
	}
	return c.Receive()
}

func (c *Conn) readFrame() ([]byte, error) {
	if err := c.net.SetReadDeadline(time.Now().Add(c.timeout)); err != nil {
		return nil, fmt.Errorf("set the read deadline: %w", err)
	}
	var length [4]byte
	if _, err := io.ReadFull(c.in, length[:]); err != nil {
		return nil, fmt.Errorf("read the length of a frame: %w", err)
	}
	n := int(int32(binary.BigEndian.Uint32(length[:])))
	if n < 4 || n > responseBytesMax {
		return nil, fmt.Errorf("frame of %d bytes, want 4 to %d", n, responseBytesMax)
	}
	body := make([]byte, n)
	if _, err := io.ReadFull(c.in, body); err != nil {
		return nil, fmt.Errorf("read a frame of %d bytes: %w", n, err)
	}
	return body, nil
}
