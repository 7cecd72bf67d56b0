package peer

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
)

const (
	acceptedMax    = queuesMax
	handshakesMax  = addressesMax // all brokers dial one that has just started
	prefaceTimeout = 5 * time.Second
	acceptPause    = 50 * time.Millisecond
	lingerBytes    = 64 << 10 // the most that is read and discarded from a rejected connection
)

func (n *Network) accept(receive func([]byte) error) {
	for {
		raw, err := n.o.Listener.Accept()
		if err != nil {
			if n.isClosing() || errors.Is(err, net.ErrClosed) {
				return
			}
			if n.logLimiter.allow("", "accept") {
				n.o.Logger.Warn("accept failed on the peer port, retrying; check the file descriptor limit",
					zap.Error(err))
			}
			n.pause(n.ctx, acceptPause)
			continue
		}
		if err := n.admit(raw); err != nil {
			n.refused.Add(1)
			n.logInboundError(raw.RemoteAddr(), err)
			_ = raw.Close()
			continue
		}
		// The goroutine ends with its connection. Close closes the connection and waits.
		n.receivers.Go(func() { n.serveInbound(raw, receive) })
	}
}

// admit registers an accepted connection, or returns why it is rejected. If too many handshakes are
// in progress, it closes the oldest, so that silent connections cannot lock brokers out.
func (n *Network) admit(raw net.Conn) error {
	if err := n.checkPlaintext(raw.RemoteAddr().String()); err != nil {
		return err
	}
	n.mu.Lock()
	if n.accepted >= acceptedMax {
		n.mu.Unlock()
		return faultf("full", "the peer port has %d connections already; %s", acceptedMax, onlyPeers)
	}
	n.accepted++
	var oldest net.Conn
	if len(n.handshaking) >= handshakesMax {
		oldest = n.handshaking[0]
		n.handshaking = slices.Delete(n.handshaking, 0, 1)
	}
	n.handshaking = append(n.handshaking, raw)
	n.mu.Unlock()
	if oldest != nil {
		n.logInboundError(oldest.RemoteAddr(), faultf("crowded",
			"evicted the oldest of %d connections that have not sent a preface; %s", handshakesMax,
			onlyPeers))
		_ = oldest.Close()
	}
	return nil
}

func (n *Network) serveInbound(raw net.Conn, receive func([]byte) error) {
	hangUp := func() { _ = raw.Close() }
	defer hangUp()
	defer context.AfterFunc(n.ctx, hangUp)()
	if tcp, ok := raw.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(keepAlive)
	}
	conn, t := n.acceptHandshake(raw)
	n.mu.Lock()
	n.handshaking = slices.DeleteFunc(n.handshaking, func(c net.Conn) bool { return c == raw })
	n.mu.Unlock()
	if conn != nil {
		defer n.watch(raw, conn)()
		n.readInOrder(t, raw, func() { n.logInboundError(raw.RemoteAddr(), n.readFrames(conn, receive)) })
	}
	n.mu.Lock()
	n.accepted--
	n.mu.Unlock()
}

// acceptHandshake runs the acceptor's side of the handshake and returns the connection to read
// frames from. On failure it logs the cause and returns nil.
func (n *Network) acceptHandshake(raw net.Conn) (net.Conn, connID) {
	deadline := n.o.Clock.AfterFunc(prefaceTimeout, func() { _ = raw.Close() })
	defer deadline.Stop()
	conn, err := n.exchangePreface(raw)
	if err == nil {
		var t connID
		if t, err = readConnID(conn); err == nil {
			err = n.introduce(conn, t)
		}
		if err == nil {
			return conn, t
		}
	}
	n.refused.Add(1)
	// A health check connects and disconnects before the timeout. That is not logged.
	if hungUp(err) && !deadline.Stop() {
		err = faultf("silent", "handshake timeout: no preface within %v; %s", prefaceTimeout, onlyPeers)
	}
	n.logInboundError(raw.RemoteAddr(), err)
	// Closing with unread bytes would reset the connection, and our response could be lost.
	if tcp, ok := raw.(*net.TCPConn); ok && !hungUp(err) && tcp.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, raw, lingerBytes)
	}
	return nil, connID{}
}

// exchangePreface runs the acceptor's side of the TLS handshake and the preface exchange.
func (n *Network) exchangePreface(raw net.Conn) (net.Conn, error) {
	conn := raw
	got, err := readPreface(raw)
	if err != nil {
		return nil, err
	}
	if n.o.TLS != nil {
		if got[0] != tlsHandshake {
			_, _ = io.WriteString(raw, tlsRefusal)
			if strings.HasPrefix(got, magic) {
				return nil, faultf("no TLS", "the peer uses plaintext, but this broker uses TLS; %s", sameTLS)
			}
			return nil, checkPreface(got)
		}
		conn = tls.Server(&replayConn{raw, io.MultiReader(strings.NewReader(got), raw)},
			n.o.TLS.config())
		if got, err = readPreface(conn); hungUp(err) {
			return nil, err
		} else if err != nil {
			return nil, tlsFault(err)
		}
	}
	// Respond even to an invalid preface, so that the dialer can diagnose the mismatch.
	_, err = io.WriteString(conn, preface)
	if wrong := checkPreface(got); wrong != nil {
		return nil, wrong
	}
	return conn, err
}

// replayConn is a connection that first returns the bytes that were already read from it.
type replayConn struct {
	net.Conn
	all io.Reader
}

func (r *replayConn) Read(b []byte) (int, error) { return r.all.Read(b) }

// readFrames passes frames to receive, and returns the error that ended the connection.
func (n *Network) readFrames(conn net.Conn, receive func([]byte) error) error {
	r := bufio.NewReaderSize(conn, readBufferBytes)
	for {
		frame, err := readFrame(r)
		if hungUp(err) {
			return err
		}
		if err != nil {
			return faultf("corrupt", "%v; if this recurs, check the network and the memory of both machines",
				err)
		}
		n.received.Add(int64(len(frame)))
		if err := receive(frame); err != nil {
			return faultf("frame", "the peer's frame was rejected: %v", err)
		}
	}
}
