package kafkaproto

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"runtime"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// tappedConn lies under a client's TLS. It records what it reads, and can hold back what it writes.
type tappedConn struct {
	net.Conn
	read, held []byte
	holds      bool
}

func (c *tappedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.read = append(c.read, p[:n]...)
	return n, err
}

func (c *tappedConn) Write(p []byte) (int, error) {
	if !c.holds {
		return c.Conn.Write(p)
	}
	c.held = append(c.held, p...)
	return len(p), nil
}

// tapped returns a logged-in connection with the given TLS version.
func (s *secured) tapped(version uint16) (*peer, *tappedConn) {
	p, config := s.connect(api.SASLSSL), s.clientTLS()
	tap := &tappedConn{Conn: p.Conn}
	p.Conn, config.MaxVersion, config.DynamicRecordSizingDisabled = tap, version, true
	p = p.withTLS(config)
	p.authenticate(plainOf("alice"))
	return p, tap
}

func TestRefusedCertificates(t *testing.T) {
	for cause, configOf := range map[string]func(s *secured) *tls.Config{
		"didn't provide a certificate": (*secured).clientTLS,
		"has expired": func(s *secured) *tls.Config {
			return s.certified(s.ca, "robot", time.Now().Add(-2*time.Hour))
		},
		"unknown authority": func(s *secured) *tls.Config {
			foreign, err := certs.NewAuthority("CA", time.Now(), time.Hour)
			noError(s.t, err)
			return s.certified(foreign, "robot", time.Now())
		},
		"unsupported versions": func(s *secured) *tls.Config {
			config := s.certified(s.ca, "robot", time.Now())
			config.MinVersion, config.MaxVersion = tls.VersionTLS11, tls.VersionTLS11
			return config
		},
	} {
		inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
			_, _, err := s.connect(api.SSL).withTLS(configOf(s)).tryReceive()
			if alert, ok := errors.AsType[*net.OpError](err); !ok || alert.Op != "remote error" {
				t.Errorf("%s: got %v, want an alert", cause, err)
			}
			s.expectFailures(api.SSL, api.BadHandshake, 1, cause)
		})
	}
	inSecureBubble(t, Options{}, func(_ *testing.T, s *secured) {
		s.connect(api.SSL).withTLS(s.certified(s.ca, "*", time.Now())).expectClosed("reserved name")
		s.expectFailures(api.SSL, api.BadCredentials, 1, "reserved")
	})
}

// A certificate counts neither without a client CA, nor on a SASL listener.
func TestIgnoredCertificates(t *testing.T) {
	s := newSecured(t, secureOptions{noClientCA: true})
	s.connect(api.SSL).withTLS(s.certified(s.ca, "robot", time.Now())).expectUser("ANONYMOUS")
	s = newSecured(t, secureOptions{})
	p := s.connect(api.SASLSSL).withTLS(s.certified(s.ca, "robot", time.Now()))
	p.send(1, &kmsg.MetadataRequest{})
	p.expectClosed("no SASL exchange")
}

func TestPlaintextClientOnTLSListener(t *testing.T) {
	inSecureBubble(t, Options{}, func(_ *testing.T, s *secured) {
		p := s.connect(api.SASLSSL)
		p.send(1, apiVersions())
		p.expectClosed("no TLS")
		s.expectFailures(api.SASLSSL, api.BadHandshake, 1, "set security.protocol=SASL_SSL")
	})
}

// Clients stall within their hello, without reading the server's, and within a very large hello.
func TestStalledHandshakesHoldNoSlot(t *testing.T) {
	inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
		closed, _ := net.Pipe()
		noError(t, closed.Close())
		hello := &tappedConn{Conn: closed, holds: true}
		_ = tls.Client(hello, s.clientTLS()).Handshake() // It fails after it has written the hello.
		record := append([]byte{0x16, 3, 1, 0x40, 0, 1, 0, 0xff, 0}, make([]byte, recordBytes-4)...)
		began := time.Now()
		for range handshakesMax() {
			s.connect(api.SASLSSL).sendAsync(hello.held[:100])
			s.connect(api.SASLSSL).sendAsync(hello.held)
		}
		for i := range largeLoginsMax + 1 {
			sent := s.connect(api.SASLSSL).sendAsync(slices.Repeat(record, 2))
			synctest.Wait()
			if isRead := sent.Load() == int64(2*len(record)); isRead != (i < largeLoginsMax) {
				t.Fatalf("the server read %d bytes of large hello %d", sent.Load(), i)
			}
		}
		s.loggedIn("alice")
		if took := time.Since(began); took != 0 {
			t.Errorf("a login waited %v", took)
		}
		<-time.After(loginTimeout)
		s.expectFailures(api.SASLSSL, api.LoginTimeout, int64(2*handshakesMax()+largeLoginsMax+1), "within 10s")
	})
}

func TestHandshakeWaitsForSlot(t *testing.T) {
	inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
		established, began := s.loggedIn("alice"), time.Now()
		for s.server.handshakeSlots.tryAcquire() {
			time.AfterFunc(time.Second, s.server.handshakeSlots.release)
		}
		established.expectUser("alice")
		request := time.Since(began)
		s.loggedIn("bob")
		if login := time.Since(began); request != 0 || login != time.Second {
			t.Errorf("a request waited %v, and a login %v", request, login)
		}
		synctest.Wait()
	})
}

// A large response takes few writes, and a client that stops reading it is closed without delay.
func TestTLSWritesAreCombinedAndWatched(t *testing.T) {
	inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
		p, id := s.loggedIn("alice"), s.topic("t")
		p.do(produceTo(id, -1, oneBatch(t, 900_000)))
		synctest.Wait()
		writes, counted := p.server.writes.Load(), s.server.Metrics().BytesOut
		p.send(1, fetchFrom(id, 0, 0))
		size := int64(len(p.expect(1)) + 8)
		synctest.Wait()
		writes, counted = p.server.writes.Load()-writes, s.server.Metrics().BytesOut-counted
		if size < 900_000 || writes > 4 || counted != size {
			t.Errorf("%d bytes took %d writes and counted as %d", size, writes, counted)
		}
		p.send(2, fetchFrom(id, 0, 0))
		for range 3 { // Progress extends the deadline.
			<-time.After(responseLagMax / 4)
			_, err := io.CopyN(io.Discard, p, encryptBytes)
			noError(t, err)
		}
		for _, c := range []struct {
			wait time.Duration
			open int64
		}{{responseLagMax/4 + time.Second, 1}, {2 * time.Second, 0}} {
			<-time.After(c.wait)
			if open := s.server.Metrics().Connections; open != c.open {
				t.Errorf("%d connections are open, want %d", open, c.open)
			}
		}
	})
}

func TestTLSOnSockets(t *testing.T) {
	t.Parallel()
	s := newSecured(t, secureOptions{sockets: true})
	id, offset := s.topic("t"), int64(0)
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		p, tap := s.tapped(version)
		for _, size := range []int{100, recordBytes, encryptBytes, 1_000_000} {
			raw := oneBatch(t, size)
			p.do(produceTo(id, -1, raw))
			got := p.do(fetchFrom(id, offset, 0)).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches
			offset++
			if !bytes.HasSuffix(got, raw[16:]) { // The server sets the offset and the epoch.
				t.Fatalf("a batch of %d bytes came back changed, with %d bytes", len(raw), len(got))
			}
		}
		if bytes.Contains(tap.read, make([]byte, 32)) {
			t.Error("record values were sent unencrypted")
		}
		// The connection becomes idle while TLS holds a part of the third request.
		tap.holds = true
		p.send(1, produceTo(id, -1, oneBatch(t, 100_000)))
		p.send(2, apiVersions())
		p.send(3, apiVersions())
		offset += 2
		socket, cut := &peer{Conn: tap.Conn}, len(tap.held)-5
		_, err := socket.Write(tap.held[:cut])
		noError(t, err)
		p.expect(1)
		p.expect(2)
		<-time.After(releaseBufferAfter + 100*time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
		for range readAheadBuffersMax { // The idle connection holds no buffer, and can do without one.
			noError(t, s.server.readAheadSlots.acquire(ctx))
		}
		cancel()
		socket.sendAsync(tap.held[cut:])
		p.expect(3)
		tap.holds = false
		p.do(produceTo(id, -1, oneBatch(t, 100_000)))
		for range readAheadBuffersMax {
			s.server.readAheadSlots.release()
		}
	}
}

// With TLS 1.2, crypto/tls returns the end of a request together with the EOF that follows it.
func TestRequestDirectlyBeforeCloseNotify(t *testing.T) {
	inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
		p, tap := s.tapped(tls.VersionTLS12)
		tap.holds = true
		p.send(1, produceTo(s.topic("t"), 0, oneBatch(t, recordBytes)))
		noError(t, p.Conn.(*tls.Conn).CloseWrite())
		noError(t, tap.SetDeadline(time.Time{}))
		_, err := tap.Conn.Write(tap.held)
		noError(t, err)
		p.expectClosed("after close_notify")
		if n := s.server.Metrics().Requests["Produce"]; n != 1 {
			t.Errorf("%d produce requests were served, want 1", n)
		}
	})
}

// The server notices a disconnect while its queue is full and it is not reading.
func TestTLSHangUp(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux reports a disconnect behind unread bytes")
	}
	t.Parallel()
	s := newSecured(t, secureOptions{sockets: true})
	p, tap := s.tapped(tls.VersionTLS13)
	p.send(1, slices.Repeat([]kmsg.Request{fetchFrom(s.topic("t"), 0, 60_000)}, 2*pendingMax)...)
	noError(t, tap.Conn.(*net.TCPConn).CloseWrite())
	if _, _, err := p.tryReceive(); err == nil {
		t.Error("the first fetch waited until its timeout")
	}
}

func TestTLSEndsWithCloseNotify(t *testing.T) {
	s := newSecured(t, secureOptions{sockets: true})
	p, tap := s.tapped(tls.VersionTLS13)
	p.send(1, metadataOf("t")) // A connection without a response would be reset.
	p.expect(1)
	before := len(tap.read)
	noError(t, s.server.Drain(t.Context()))
	p.expectClosed("drained")
	if len(tap.read) == before {
		t.Error("the server sent no alert")
	}
}

// Responses to key updates wait for the writer, so they must not pile up.
func TestQueuedControlRecordsAreBounded(t *testing.T) {
	socket := &tlsSocket{s: &Server{}, isEstablished: true}
	for range 1000 {
		if _, err := socket.Write(make([]byte, 27)); errors.Is(err, errControlRecords) {
			return
		}
	}
	t.Errorf("%d bytes are queued", len(socket.take()))
}

func TestRecordCursor(t *testing.T) {
	record := append([]byte{0x17, 3, 3, 1, 2}, make([]byte, 0x102)...)
	stream := slices.Repeat(record, 3)
	for at := range stream {
		var c recordCursor
		c.skip(stream[:at])
		if got, want := c.advance(stream[at:]), len(record)-at%len(record); got != want {
			t.Fatalf("at byte %d, the record ends after %d bytes, want %d", at, got, want)
		}
	}
}
