package kafkaproto

import (
	"io"
	"time"
)

// hangUpWaitMax is how long a client has to read its last responses and close the connection.
const hangUpWaitMax = 5 * time.Second

// awaitHangUp ends the server's side of the connection, and discards requests until the client ends
// its own. A close with unread requests would be a reset, which can destroy responses that are on
// their way. The reader and the writer must have stopped.
func (c *conn) awaitHangUp() {
	socket, ok := c.nc.(interface{ CloseWrite() error })
	if !ok || c.ctx.Err() != nil {
		return
	}
	if c.tls != nil {
		c.tls.notifyClose()
	}
	deadline := c.s.o.Clock.Now().Add(hangUpWaitMax)
	if socket.CloseWrite() != nil || c.nc.SetReadDeadline(deadline) != nil {
		return
	}
	if !c.s.stopping() { // A later stop interrupts the read through its deadline.
		_, _ = io.Copy(io.Discard, c.nc) // The connection is closed next in any case.
	}
	c.abort()
}
