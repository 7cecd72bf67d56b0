package peer

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestFramesArriveWholeAndInOrder(t *testing.T) {
	for name, o := range map[string]Options{"plain": {}, "TLS": {TLS: newAuthority(t).config(t, nil)}} {
		t.Run(name, func(t *testing.T) {
			a, b := start(t, o), start(t, o)
			noise := make([]byte, preallocBytesMax+1)
			_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
			random := rand.New(rand.NewPCG(1, 2))
			frames := [][][]byte{nil, {noise[:5], noise}}
			for range 1000 {
				var parts [][]byte
				for range random.IntN(4) {
					parts = append(parts, noise[random.IntN(999):][:random.IntN(1<<random.IntN(16))])
				}
				frames = append(frames, parts)
			}
			for _, parts := range frames {
				a.Send(b.addr, false, parts, nil)
			}
			var total int64
			for i, parts := range frames {
				got := next(t, b.frames)
				total += int64(len(got))
				if !bytes.Equal(got, bytes.Join(parts, nil)) {
					t.Fatalf("frame %d differs", i)
				}
			}
			a.Close()
			if a.Stats() != (Stats{SentBytes: total}) || b.Stats() != (Stats{ReceivedBytes: total}) {
				t.Errorf("%+v and %+v after %d bytes", a.Stats(), b.Stats(), total)
			}
		})
	}
}

// repeated returns the parts of a frame of mib MiB. All parts share one 1 MiB buffer.
func repeated(mib int) (parts [][]byte) {
	one := make([]byte, 1<<20)
	for range mib {
		parts = append(parts, one)
	}
	return parts
}

func TestStalledBulkQueue(t *testing.T) {
	c, l := manual(), listen(t)
	a, addr := start(t, Options{Clock: c}), l.Addr().String()
	a.Send(addr, false, repeated(100), nil)
	_, err := fakeAccept(t, acceptOne(t, l)).Peek(1)
	check(t, err)
	a.Send(addr, true, [][]byte{[]byte("vote")}, nil)
	if got, err := readFrame(fakeAccept(t, acceptOne(t, l))); string(got) != "vote" {
		t.Fatalf("got %q, %v", got, err)
	}
	for a.logs.FilterMessageSnippet("stopped reading").Len() == 0 {
		c.Advance(stallCheck)
		select {
		case <-a.logged:
		case <-time.After(10 * time.Millisecond):
		}
		if c.Elapsed() > 10*time.Minute {
			t.Fatal("the write is still stuck")
		}
	}
	a.Close()
	if got := a.Stats().DroppedFrames; got != 1 || c.Elapsed() < stallMax {
		t.Errorf("%d frames dropped after %v", got, c.Elapsed())
	}
}

func TestQueuesAreBounded(t *testing.T) {
	for name, c := range map[string]struct {
		urgent    bool
		mib, fits int
	}{
		"bulk": {false, 1, 64}, "urgent": {true, 1, 8}, "frames": {false, 0, queueFramesMax},
		"one of any size": {true, 2047, 1}, "too large": {false, 2048, 0},
	} {
		t.Run(name, func(t *testing.T) {
			silent, parts := listen(t), repeated(c.mib)
			a := start(t, Options{Clock: manual()})
			for range c.fits + 3 {
				a.Send(silent.Addr().String(), c.urgent, parts, nil)
			}
			if got := a.Stats().DroppedFrames; got != 3 {
				t.Errorf("%d frames dropped, want 3", got)
			}
			a.cancel()
			a.Close()
			if got := a.Stats().DroppedFrames; got != int64(c.fits+3) {
				t.Errorf("%d frames dropped in the end, want all", got)
			}
		})
	}
}

func TestQueueEvictionAndExpiry(t *testing.T) {
	c := manual()
	a, b := start(t, Options{Clock: c}), start(t, Options{})
	for i := range queuesMax { // without a port, so that the dial fails before it touches a socket
		a.sendText("no port "+strconv.Itoa(i), "lost")
		next(t, a.logged)
	}
	a.sendText(b.addr, "evicts")
	b.expectFrame(t, "evicts")
	queues := func() int {
		a.mu.Lock()
		defer a.mu.Unlock()
		return len(a.queues)
	}
	if queues() != queuesMax {
		t.Fatalf("%d queues", queues())
	}
	for began := time.Now(); queues() != 1; runtime.Gosched() {
		c.Advance(idleMax)
		if time.Since(began) > testenv.Patience {
			t.Fatalf("%d queues are left, want the connected one", queues())
		}
	}
}

func TestPeerDownAndUp(t *testing.T) {
	l := listen(t)
	a, addr := start(t, Options{}), l.Addr().String()
	a.sendText(addr, "one")
	first := acceptOne(t, l)
	_, err := readFrame(fakeAccept(t, first))
	check(t, err)
	check(t, first.Close())
	second := acceptOne(t, l) // the queue redials even with nothing to send
	fakeAccept(t, second)
	if len(a.down) > 0 {
		t.Fatal("a reachable peer was reported down")
	}
	check(t, l.Close())
	check(t, second.Close())
	if got := next(t, a.down); got != addr {
		t.Fatalf("%s was reported down, want %s", got, addr)
	}
	a.awaitLog(t, "info", "unreachable", addr)
	l, err = net.Listen("tcp", addr)
	check(t, err)
	b := start(t, Options{Listener: l})
	a.sendText(addr, "in the pause")
	b.expectFrame(t, "in the pause")
	a.awaitLog(t, "info", "reachable again", addr)
	b.Close()
	next(t, a.down)
}

func TestUnresponsivePeerIsNotReportedDown(t *testing.T) {
	c, l := manual(), listen(t)
	a := start(t, Options{Clock: c})
	a.sendText(l.Addr().String(), "one")
	first := acceptOne(t, l)
	_, err := readFrame(fakeAccept(t, first))
	check(t, err)
	check(t, first.Close())
	acceptOne(t, l)
	c.Advance(dialTimeout)
	a.awaitLog(t, "info", "dial timeout")
	if len(a.down) > 0 {
		t.Error("an unresponsive peer was reported down")
	}
}

func TestLaterConnectionEndsEarlierOne(t *testing.T) {
	b := start(t, Options{})
	earlier := connect(t, b.addr, hello(7, 1)+encode("one"))
	b.expectFrame(t, "one")
	later := connect(t, b.addr, hello(7, 3)+encode("three"))
	b.expectFrame(t, "three")
	awaitHangUp(t, earlier)
	awaitHangUp(t, connect(t, b.addr, hello(7, 2)+encode("two")))
	_, err := io.WriteString(later, encode("four"))
	check(t, err)
	b.expectFrame(t, "four")
}

func TestCloseSendsWhatIsQueuedAndLeaksNothing(t *testing.T) {
	a, b := start(t, Options{Clock: manual()}), start(t, Options{})
	connect(t, a.addr, "CHR")
	b.sendText(a.addr, "first")
	a.expectFrame(t, "first")
	a.sendText(listen(t).Addr().String(), "never answered")
	a.sendText(b.addr, "last")
	a.Close()
	b.expectFrame(t, "last")
	b.Close()
	a.sendText(b.addr, "too late")
	if got := a.Stats().DroppedFrames; got != 2 || len(a.down) > 0 {
		t.Errorf("%d frames dropped, %d peers reported down", got, len(a.down))
	}
	buffer := make([]byte, 1<<20)
	for began := time.Now(); ; runtime.Gosched() {
		stacks := string(buffer[:runtime.Stack(buffer, true)])
		if !strings.Contains(stacks, "peer.(*") {
			return
		}
		if time.Since(began) > testenv.Patience {
			t.Fatal(stacks)
		}
	}
}

func BenchmarkRoundTrip(b *testing.B) {
	x, y := start(b, Options{}), start(b, Options{})
	parts := [][]byte{make([]byte, 100)}
	b.ReportAllocs()
	for b.Loop() {
		x.Send(y.addr, true, parts, nil)
		<-y.frames
		y.Send(x.addr, true, parts, nil)
		<-x.frames
	}
}
