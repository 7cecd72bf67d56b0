package peer

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
)

// node is a started Network whose events arrive on channels.
type node struct {
	*Network
	addr   string
	frames chan []byte
	down   chan string
	logged chan struct{}
	logs   *observer.ObservedLogs
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func listen(t testing.TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func manual() *clock.Manual { return clock.NewManual(time.Unix(1e9, 0)) }

func start(t testing.TB, o Options) *node {
	t.Helper()
	if o.Listener == nil {
		o.Listener = listen(t)
	}
	core, logs := observer.New(zap.InfoLevel)
	n := &node{
		addr: o.Listener.Addr().String(), logs: logs,
		frames: make(chan []byte, queueFramesMax), down: make(chan string, 64), logged: make(chan struct{}, 1024),
	}
	o.Logger = zap.New(core, zap.Hooks(func(zapcore.Entry) error { n.logged <- struct{}{}; return nil }))
	n.Network = New(o)
	n.Start(func(frame []byte) error {
		if string(frame) == "refuse" {
			return io.ErrNoProgress
		}
		n.frames <- frame
		return nil
	}, func(addr string) { n.down <- addr })
	t.Cleanup(n.Close)
	return n
}

func next[T any](t testing.TB, c <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-c:
	case <-time.After(testenv.Patience):
		t.Fatal("timed out waiting for an event")
	}
	return v
}

func (n *node) sendText(addr, text string) { n.Send(addr, false, [][]byte{[]byte(text)}, nil) }

func (n *node) expectFrame(t testing.TB, want string) {
	t.Helper()
	if got := next(t, n.frames); string(got) != want {
		t.Fatalf("got the frame %q, want %q", got, want)
	}
}

// awaitLog waits for a log line that contains all the words.
func (n *node) awaitLog(t testing.TB, words ...string) {
	t.Helper()
	for {
		all := ""
		for _, e := range n.logs.All() {
			line, found := e.Level.String()+" "+e.Message, true
			for _, v := range e.ContextMap() {
				text, _ := v.(string)
				line += " " + text
			}
			for _, word := range words {
				found = found && strings.Contains(line, word)
			}
			all += line + "\n"
			if found {
				return
			}
		}
		select {
		case <-n.logged:
		case <-time.After(testenv.Patience):
			t.Fatalf("no line with %q in:\n%s", words, all)
		}
	}
}

func connect(t testing.TB, addr, text string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	check(t, err)
	t.Cleanup(func() { _ = c.Close() })
	check(t, c.SetDeadline(time.Now().Add(testenv.Patience)))
	_, err = io.WriteString(c, text)
	check(t, err)
	return c
}

func hello(queueID, number uint64) string { return preface + string(connID{queueID, number}.bytes()) }

func awaitHangUp(t testing.TB, c net.Conn) {
	t.Helper()
	if _, err := io.Copy(io.Discard, c); err != nil && !hungUp(err) {
		t.Fatal(err)
	}
}

func acceptOne(t testing.TB, l net.Listener) net.Conn {
	t.Helper()
	check(t, l.(*net.TCPListener).SetDeadline(time.Now().Add(testenv.Patience)))
	c, err := l.Accept()
	check(t, err)
	t.Cleanup(func() { _ = c.Close() })
	check(t, c.SetDeadline(time.Now().Add(testenv.Patience)))
	return c
}

// fakeAccept performs the acceptor's handshake and returns a reader positioned at the first frame.
func fakeAccept(t testing.TB, c net.Conn) *bufio.Reader {
	t.Helper()
	_, err := io.WriteString(c, preface)
	check(t, err)
	r := bufio.NewReader(c)
	_, err = r.Discard(len(preface) + connIDBytes)
	check(t, err)
	return r
}

func encode(texts ...string) string {
	var wire bytes.Buffer
	w := frameWriter{out: func(b *net.Buffers) error { _, err := b.WriteTo(&wire); return err }}
	for _, text := range texts {
		w.write([]outgoing{{parts: [][]byte{[]byte(text)}, size: int64(len(text))}})
	}
	return wire.String()
}
