package httpserver

import (
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
)

func TestHandshakesShareTheSlots(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots := make(chan struct{}, 1)
		// open returns a connection whose client has sent the given bytes.
		open := func(sent string) *slottedConn {
			server, client := net.Pipe()
			go func() { _, _ = client.Write([]byte(sent)) }()
			c := newSlottedConn(server, slots)
			t.Cleanup(func() { _ = c.Close() })
			return c
		}
		read := func(c *slottedConn) chan error {
			result := make(chan error, 1)
			go func() {
				_, err := c.Read(make([]byte, 1))
				result <- err
			}()
			synctest.Wait()
			return result
		}
		stalling, waiting, evicted := open("a"), open("ab"), open("a")
		first, second, third := read(stalling), read(waiting), read(evicted)
		if len(first) != 1 || len(second)+len(third) != 0 {
			t.Fatal("exactly one handshake must compute")
		}
		_ = evicted.Close()
		if err := <-third; !errors.Is(err, net.ErrClosed) {
			t.Fatalf("an evicted connection ended its wait with %v", err)
		}
		read(stalling)
		if len(second) != 1 {
			t.Fatal("a stalled client keeps its slot")
		}
		endHandshake(tls.Server(waiting, nil), http.StateActive)
		if len(read(open("a"))) != 1 {
			t.Fatal("an established connection keeps its slot")
		}
		if len(read(waiting)) != 1 {
			t.Fatal("an established connection waits for a slot")
		}
	})
}
