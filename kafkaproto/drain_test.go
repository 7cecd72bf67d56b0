package kafkaproto

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestDrainServesTheFirstRequestOfANewConnection(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, h *harness) {
		h.topic("t")
		old := h.dial()
		old.send(1, apiVersions())
		old.expect(1)
		<-time.After(openingMax)
		fresh, began, drained := h.dial(), time.Now(), make(chan error, 1)
		go func() { drained <- h.server.Drain(t.Context()) }()
		<-time.After(openingMax / 4)
		fresh.send(1, apiVersions())
		fresh.expect(1)
		<-time.After(openingMax / 4)
		fresh.send(2, metadataOf("t"))
		fresh.expect(2)
		if err := <-drained; err != nil || time.Since(began) > openingMax/2+drainPoll {
			t.Errorf("Drain returned %v after %v", err, time.Since(began))
		}
		fresh.expectClosed("the new connection")
		old.expectClosed("the old connection")
	})
}

func TestLingerLastsWhileClientsAreConnected(t *testing.T) {
	inBubble(t, Options{}, func(t *testing.T, h *harness) {
		linger := func(want time.Duration) {
			t.Helper()
			synctest.Wait()
			began := time.Now()
			h.server.Linger(t.Context())
			if time.Since(began) != want {
				t.Errorf("Linger took %v, want %v", time.Since(began), want)
			}
		}
		linger(0)
		h.dial()
		linger(lingerMax)
		h.expectServing("after Linger")
	})
}

func TestAConnectionWithoutAResponseIsReset(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	h := newHarness(t, Options{Listeners: []Listener{{Name: "tcp", Listener: listener}}})
	h.topic("t")
	dial := func() *peer {
		nc, err := net.Dial("tcp", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = nc.Close() })
		p := &peer{t: t, Conn: nc}
		p.send(1, apiVersions())
		p.expect(1)
		return p
	}
	fresh, used := dial(), dial()
	used.send(2, metadataOf("t"))
	used.expect(2)
	if err := h.server.Close(); err != nil {
		t.Fatal(err)
	}
	for p, want := range map[*peer]error{fresh: syscall.ECONNRESET, used: io.EOF} {
		if _, _, err := p.tryReceive(); !errors.Is(err, want) {
			t.Errorf("the connection ends with %v, want %v", err, want)
		}
	}
}
