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

	"github.com/chronosdb/chronosdb/log/clock"
)

// named is an Identity that expects the broker "right" everywhere.
type named struct {
	name    string
	reached chan string
}

func (n named) Introduction() []byte { return []byte(n.name) }

func (n named) Reached(_ string, introduction []byte) (bool, error) {
	select {
	case n.reached <- string(introduction):
	default:
	}
	if string(introduction) != "right" {
		return false, errors.New("it is another one")
	}
	return true, nil
}

// advanceUntil moves a clock until a channel has something.
func advanceUntil[T any](t *testing.T, c *clock.Manual, events <-chan T) T {
	t.Helper()
	for began := time.Now(); time.Since(began) < patience; runtime.Gosched() {
		select {
		case event := <-events:
			return event
		default:
			c.Advance(10 * time.Millisecond)
		}
	}
	t.Fatal("nothing came")
	panic("unreachable")
}

func TestAConnectionToTheWrongBrokerIsDialledAgain(t *testing.T) {
	c, l, id := manual(), listen(t), named{reached: make(chan string)}
	a := New(Options{Listener: listen(t), Clock: c})
	a.Identify(id)
	t.Cleanup(a.Close)
	connectAs := func(name string) (net.Conn, chan struct{}) {
		a.Send(l.Addr().String(), true, [][]byte{[]byte(name)}, nil)
		conn, ended := acceptOne(t, l), make(chan struct{})
		check(t, conn.SetDeadline(time.Time{}))
		r := greeted(t, conn)
		_, err := conn.Write(append([]byte{0, byte(len(name))}, name...))
		check(t, err)
		if frame, err := readFrame(r); err != nil || string(frame) != name {
			t.Fatalf("got %q, %v", frame, err)
		}
		go func() {
			_, _ = io.Copy(io.Discard, r)
			close(ended)
		}()
		return conn, ended
	}
	_, ended := connectAs("wrong")
	advanceUntil(t, c, ended)
	conn, _ := connectAs("right")
	for range 3 { // A closed connection would be checked no more.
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

// An older dialler takes any byte after the preface for the end of the connection.
func TestOnlyADiallerThatAsksGetsAnIntroduction(t *testing.T) {
	l := listen(t)
	b := New(Options{Listener: l})
	b.Identify(named{name: "b"})
	b.Start(func([]byte) error { return io.ErrNoProgress }, nil)
	t.Cleanup(b.Close)
	for number, want := range map[uint64]string{1: preface, 1 | wantsIntroduction: preface + "\x00\x01b"} {
		got, err := io.ReadAll(connect(t, l.Addr().String(), hello(number, number)+encode("last")))
		if err != nil || string(got) != want {
			t.Errorf("ticket %x: got %q, %v", number, got, err)
		}
	}
}

// serveLoopbackName is a name server on one connection, which gives every name the address 127.0.0.1.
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

func TestANameMayTakeAsLongAsASecondNameServer(t *testing.T) {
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
	a.say("broker.test.:"+port, "late")
	next(t, asked)
	c.Advance(11 * time.Second)
	close(respond)
	b.hears(t, "late")
}
