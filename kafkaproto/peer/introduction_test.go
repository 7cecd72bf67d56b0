package peer

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
)

// fakeIdentity expects the broker named "right" at every address.
type fakeIdentity struct {
	name    string
	reached chan string
}

func (n fakeIdentity) Introduction() []byte { return []byte(n.name) }

func (n fakeIdentity) Reached(_ string, introduction []byte) (bool, error) {
	select {
	case n.reached <- string(introduction):
	default:
	}
	if string(introduction) != "right" {
		return false, errors.New("unexpected broker")
	}
	return true, nil
}

// advanceUntil advances c until it receives a value from events.
func advanceUntil[T any](t *testing.T, c *clock.Manual, events <-chan T) T {
	t.Helper()
	for began := time.Now(); time.Since(began) < testenv.Patience; runtime.Gosched() {
		select {
		case event := <-events:
			return event
		default:
			c.Advance(10 * time.Millisecond)
		}
	}
	t.Fatal("timed out waiting for an event")
	panic("unreachable")
}

func TestAConnectionToTheWrongBrokerIsDialledAgain(t *testing.T) {
	c, l, id := manual(), listen(t), fakeIdentity{reached: make(chan string)}
	a := New(Options{Listener: listen(t), Clock: c})
	a.Identify(id)
	t.Cleanup(a.Close)
	connectAs := func(name string) (net.Conn, chan struct{}) {
		written := make(chan struct{})
		a.Send(l.Addr().String(), true, [][]byte{[]byte(name)}, func() { close(written) })
		conn, ended := acceptOne(t, l), make(chan struct{})
		check(t, conn.SetDeadline(time.Time{}))
		r := fakeAccept(t, conn)
		_, err := conn.Write(append([]byte{0, byte(len(name))}, name...))
		check(t, err)
		if frame, err := readFrame(r); err != nil || string(frame) != name {
			t.Fatalf("got %q, %v", frame, err)
		}
		<-written // The manual clock would turn a write that has not yet returned into a stall.
		go func() {
			_, _ = io.Copy(io.Discard, r)
			close(ended)
		}()
		return conn, ended
	}
	_, ended := connectAs("wrong")
	advanceUntil(t, c, ended)
	conn, _ := connectAs("right")
	for range 3 { // Repeated checks show that the connection stays open.
		advanceUntil(t, c, waitFor(id.reached))
	}
	check(t, conn.Close())
}

// waitFor receives one value in the background, so that a sender which does not block finds a receiver.
func waitFor[T any](c <-chan T) <-chan T {
	out := make(chan T, 1)
	go func() { out <- <-c }()
	return out
}

// An older dialer treats any byte after the preface as a disconnect.
func TestIntroductionOnlyOnRequest(t *testing.T) {
	l := listen(t)
	b := New(Options{Listener: l})
	b.Identify(fakeIdentity{name: "b"})
	b.Start(func([]byte) error { return io.ErrNoProgress }, nil)
	t.Cleanup(b.Close)
	for number, want := range map[uint64]string{1: preface, 1 | wantsIntroduction: preface + "\x00\x01b"} {
		got, err := io.ReadAll(connect(t, l.Addr().String(), hello(number, number)+encode("last")))
		if err != nil || string(got) != want {
			t.Errorf("dial number %x: got %q, %v", number, got, err)
		}
	}
}

// serveLoopbackName serves one DNS query on conn, and resolves any name to 127.0.0.1.
func serveLoopbackName(conn net.Conn) {
	defer conn.Close()
	var size uint16
	if binary.Read(conn, binary.BigEndian, &size) != nil {
		return
	}
	query := make([]byte, size)
	if _, err := io.ReadFull(conn, query); err != nil {
		return
	}
	question := query[12 : 12+slices.Index(query[12:], 0)+5]
	response := slices.Concat(query[:2], []byte{0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, question)
	if isIPv4 := question[len(question)-3] == 1; isIPv4 {
		response[7] = 1
		response = append(response, 0xc0, 12, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 127, 0, 0, 1)
	}
	_, _ = conn.Write(append([]byte{0, byte(len(response))}, response...))
}

func TestSlowNameResolution(t *testing.T) {
	c, asked, respond := manual(), make(chan struct{}, 16), make(chan struct{})
	resolver := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		asked <- struct{}{}
		<-respond
		client, server := net.Pipe()
		go serveLoopbackName(server)
		return client, nil
	}}
	a, b := start(t, Options{Clock: c, Resolver: resolver}), start(t, Options{})
	_, port, _ := net.SplitHostPort(b.addr)
	a.sendText("broker.test.:"+port, "late")
	next(t, asked)
	c.Advance(11 * time.Second)
	close(respond)
	b.expectFrame(t, "late")
}
