package harness

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"time"
)

// Bounds of the data that is under way in one direction of a distant connection.
const chunksMax, chunkBytes = 256, 16 << 10

// Distant returns an address that forwards connections to addr with the given round-trip time,
// until the test ends. Clients then have several requests in flight, which is rare on loopback.
func Distant(tb testing.TB, addr string, roundTrip time.Duration) string {
	tb.Helper()
	listener, err := net.Listen("tcp", mustFreeAddr(tb))
	if err != nil {
		tb.Fatal(err)
	}
	var running sync.WaitGroup
	// The cleanup ends this goroutine by closing the listener.
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			// The goroutine ends with the connection or the test.
			running.Go(func() { forward(tb.Context(), client.(*net.TCPConn), addr, roundTrip/2) })
		}
	})
	tb.Cleanup(func() {
		_ = listener.Close() // Nothing depends on the result.
		running.Wait()
	})
	return listener.Addr().String()
}

func forward(ctx context.Context, client *net.TCPConn, addr string, delay time.Duration) {
	conn, err := net.DialTimeout("tcp", addr, dialMax)
	if err != nil {
		reset(client)
		return
	}
	server := conn.(*net.TCPConn)
	closeBoth := func() { _, _ = client.Close(), server.Close() } // Either may have been reset.
	defer closeBoth()
	defer context.AfterFunc(ctx, closeBoth)()
	var requests sync.WaitGroup
	// The goroutine ends when the client's connection does.
	requests.Go(func() { copyLate(server, client, delay) })
	copyLate(client, server, delay)
	requests.Wait()
}

// copyLate passes on the bytes of one direction after a delay, and then its half-close or reset.
func copyLate(to, from *net.TCPConn, delay time.Duration) {
	type chunk struct {
		data []byte
		err  error
		due  time.Time
	}
	chunks := make(chan chunk, chunksMax)
	// The goroutine ends at the first failed read, and the loop below drains its channel.
	go func() {
		defer close(chunks)
		buffer := make([]byte, chunkBytes)
		for {
			n, err := from.Read(buffer)
			chunks <- chunk{bytes.Clone(buffer[:n]), err, time.Now().Add(delay)}
			if err != nil {
				return
			}
		}
	}()
	for c := range chunks {
		time.Sleep(time.Until(c.due))
		_, _ = to.Write(c.data) // The other direction passes on the end of this connection.
		if errors.Is(c.err, io.EOF) {
			_ = to.CloseWrite()
		} else if c.err != nil {
			reset(to)
		}
	}
}

func reset(c *net.TCPConn) { _, _ = c.SetLinger(0), c.Close() } // It may be closed already.
