package remote

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// dialTimeout is kgo's default.
const dialTimeout = 10 * time.Second

// dial opens a Kafka connection.
func (c *credentials) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	plain := &net.Dialer{Timeout: dialTimeout}
	dial := plain.DialContext
	if c.UsesTLS() {
		dial = (&tls.Dialer{NetDialer: plain, Config: c.tls}).DialContext
	}
	conn, err := dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &patientConn{Conn: conn}, nil
}

// patientConn renews a read deadline that expires while a response is still arriving. kgo allows a
// fixed time for a whole response, so over a slow link it would repeat a large fetch for ever.
type patientConn struct {
	net.Conn
	timeout atomic.Int64 // the distance of the last deadline; not positive if it cancels the read
	hasRead atomic.Bool  // since the deadline was set or renewed
}

// SetReadDeadline implements net.Conn.
func (c *patientConn) SetReadDeadline(t time.Time) error {
	c.timeout.Store(int64(t.Sub(clock.Real().Now())))
	c.hasRead.Store(false)
	return c.Conn.SetReadDeadline(t)
}

// Read implements net.Conn.
func (c *patientConn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if n > 0 {
			c.hasRead.Store(true)
			return n, err
		}
		if !errors.Is(err, os.ErrDeadlineExceeded) || !c.hasRead.Load() {
			return 0, err
		}
		c.hasRead.Store(false)
		renewErr := c.Conn.SetReadDeadline(clock.Real().Now().Add(time.Duration(c.timeout.Load())))
		if renewErr != nil || c.timeout.Load() <= 0 { // The renewal may have undone a cancellation.
			return 0, err
		}
	}
}
