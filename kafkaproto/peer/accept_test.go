package peer

import (
	"io"
	"net"
	"strconv"
	"strings"
	"testing"
)

func TestInvalidInboundConnectionsAreClosed(t *testing.T) {
	for want, text := range map[string]string{
		"speaks HTTP":        "GET / HTTP/1.1\r\n\r\n",
		"Kafka's protocol":   "\x00\x00\x00\x0a\x00\x12\x00\x00\x00\x00\x00\x01\xff\xff",
		"peer uses TLS":      "\x16\x03\x01",
		"version 2":          magic + "\x02\r\n",
		"invalid preface":    "hi\n",
		"checksum":           hello(1, 1) + strings.Replace(encode("good", "next"), "good", "evil", 1),
		"claims":             hello(1, 1) + "\x80\x00\x00\x00\x00\x00\x00\x00",
		"frame was rejected": hello(1, 1) + encode("refuse", "next"),
	} {
		t.Run(want, func(t *testing.T) {
			c := manual()
			b := start(t, Options{Clock: c})
			for range 3 {
				awaitHangUp(t, connect(t, b.addr, text))
			}
			c.Advance(logInterval)
			last := connect(t, b.addr, text)
			b.awaitLog(t, "warn", want, last.LocalAddr().String())
			b.Close()
			refused := int64(4)
			if strings.HasPrefix(text, preface) {
				refused = 0
			}
			if b.logs.Len() != 2 || len(b.frames) > 0 || b.Stats().RefusedConnections != refused {
				t.Errorf("%d frames, %+v, logged %v", len(b.frames), b.Stats(), b.logs.All())
			}
		})
	}
}

func TestDialToWrongService(t *testing.T) {
	for want, response := range map[string]string{
		"Kafka clients' port": "", "speaks HTTP": "HTTP/1.1 400 Bad Request\r\n", "version 9": magic + "\x09\r\n",
	} {
		a, l := start(t, Options{}), listen(t)
		a.sendText(l.Addr().String(), "lost")
		c := acceptOne(t, l)
		_, err := readPreface(c)
		check(t, err)
		_, err = io.WriteString(c, response)
		check(t, err)
		check(t, c.Close())
		a.awaitLog(t, "warn", want, l.Addr().String())
		if a.Stats().DroppedFrames != 1 || len(a.down) > 0 {
			t.Errorf("%s: %+v, %d peers reported down", want, a.Stats(), len(a.down))
		}
	}
}

func TestStalledHandshakesAreEvicted(t *testing.T) {
	c := manual()
	a, b := start(t, Options{}), start(t, Options{Clock: c})
	var silent []net.Conn
	for range handshakesMax {
		silent = append(silent, connect(t, b.addr, ""))
	}
	c.WaitArmed(handshakesMax)
	a.sendText(b.addr, "through")
	b.expectFrame(t, "through")
	awaitHangUp(t, silent[0])
	c.Advance(prefaceTimeout)
	awaitHangUp(t, silent[1])
	b.awaitLog(t, "warn", "no preface within")
}

func TestAcceptedConnectionsAreBounded(t *testing.T) {
	b := start(t, Options{})
	for i := range uint64(acceptedMax) {
		connect(t, b.addr, hello(i, 1)+encode("in"))
		b.expectFrame(t, "in")
	}
	awaitHangUp(t, connect(t, b.addr, ""))
	b.awaitLog(t, "warn", "connections already")
}

// remoteListener makes its connections report a non-loopback remote address.
type remoteListener struct{ net.Listener }

type remoteConn struct{ net.Conn }

func (l remoteListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return remoteConn{c}, err
}

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 7} }

func TestPlaintextStaysOnLoopback(t *testing.T) {
	strict := start(t, Options{Listener: remoteListener{listen(t)}})
	awaitHangUp(t, connect(t, strict.addr, ""))
	strict.awaitLog(t, "192.0.2.1:7", "--peer-allow-plaintext", "--peer-cert", "--peer-key", "--peer-ca")
	open := start(t, Options{Listener: remoteListener{listen(t)}, AllowPlaintext: true})
	strict.sendText(open.addr, "allowed")
	open.expectFrame(t, "allowed")
	if strict.beforeConnect("192.0.2.1:7", nil) == nil {
		t.Error("a dial to another machine is allowed")
	}
	for addr, want := range map[string]bool{
		"127.0.0.9:1": true, "[::1]:1": true, "[::ffff:127.0.0.1]:1": true, "[2001:db8::1]:1": false, "pipe": false,
	} {
		if err := strict.checkPlaintext(addr); (err == nil) != want {
			t.Errorf("%s: %v", addr, err)
		}
	}
}

func TestLogLimiterIsBounded(t *testing.T) {
	clock := manual()
	c := logLimiter{clock: clock}
	for i := range 2 * logKeysMax {
		if c.allow(strconv.Itoa(i), "cause") != (i < logKeysMax) {
			t.Fatalf("wrong result of allow for key %d", i)
		}
	}
	clock.Advance(logInterval)
	if !c.allow("new", "cause") || len(c.lastLogged) != 1 {
		t.Errorf("the limiter tracks %d keys, want 1", len(c.lastLogged))
	}
}
