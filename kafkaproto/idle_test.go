package kafkaproto

import (
	"errors"
	"io"
	"net"
	"slices"
	"testing"
	"time"
)

// deadlinePeer is a framePeer that sets real read deadlines.
type deadlinePeer struct {
	nopPeer
	nc net.Conn
}

func (p deadlinePeer) setReadTimeout(d time.Duration) { _ = p.nc.SetReadDeadline(time.Now().Add(d)) }

// An idle connection releases its read buffer, and is read again as soon as data arrives.
func TestIdleConnectionReleasesBuffer(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	client, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	served, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = served.Close() }()
	var pool readerPool
	r := readerOf(nil)
	r.in, r.idle, r.peer = pool.get(served), pool.newIdleWaiter(served, served), deadlinePeer{nc: served}
	frames := [][]byte{frameWith(3, 0), frameWith(3, 20), frameWith(produceKey, 100_000)}
	for _, frame := range frames {
		if err := r.awaitByte(releaseBufferAfter + time.Millisecond); !errors.Is(err, errIdle) || r.in != nil {
			t.Fatalf("idle connection: %v, buffer %v", err, r.in)
		}
		written := make(chan error, 1)
		go func() {
			_, err := client.Write(slices.Concat(frame, frame))
			written <- err
		}()
		for range 2 {
			if err := r.awaitByte(time.Minute); err != nil {
				t.Fatal(err)
			}
			if got, err := r.read(t.Context()); err != nil || !slices.Equal(got, frame[lengthBytes:]) {
				t.Fatalf("%d bytes of %d: %v", len(got), len(frame)-lengthBytes, err)
			}
			r.request.release()
		}
		if err := <-written; err != nil {
			t.Fatal(err)
		}
	}
	if err := r.awaitByte(releaseBufferAfter + time.Millisecond); !errors.Is(err, errIdle) {
		t.Fatal(err)
	}
	_ = client.Close()
	if err := r.awaitByte(time.Minute); !errors.Is(err, io.EOF) {
		t.Errorf("closing an idle connection: got %v, want EOF", err)
	}
	r.close()
}
