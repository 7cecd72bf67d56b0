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
	acceptedMax   = lanesMax
	greetingMax   = 128
	prefaceWithin = 5 * time.Second
	acceptPause   = 50 * time.Millisecond
	lingerBytes   = 64 << 10 // what is read from a refused connection
)

func (n *Network) accept(receive func([]byte) error) {
	for {
		raw, err := n.o.Listener.Accept()
		if err != nil {
			if n.isClosing() || errors.Is(err, net.ErrClosed) {
				return
			}
			if n.complaints.due("", "accept") {
				n.o.Logger.Warn("cannot accept on the peer port, and keeps trying; check the limit "+
					"of open files", zap.Error(err))
			}
			n.pause(n.ctx, acceptPause)
			continue
		}
		if err := n.admit(raw); err != nil {
			n.refused.Add(1)
			n.complainOfCaller(raw.RemoteAddr(), err)
			_ = raw.Close()
			continue
		}
		// It ends with its connection, which Close closes before it waits.
		n.receivers.Go(func() { n.serveCaller(raw, receive) })
	}
}

// admit finds a place for a connection. Among those in their preface the oldest gives way, so that
// silent strangers cannot keep brokers out.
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
	if len(n.greeting) >= greetingMax {
		oldest = n.greeting[0]
		n.greeting = slices.Delete(n.greeting, 0, 1)
	}
	n.greeting = append(n.greeting, raw)
	n.mu.Unlock()
	if oldest != nil {
		n.complainOfCaller(oldest.RemoteAddr(), faultf("crowded", "it is the oldest of %d "+
			"connections that have not sent a preface; %s", greetingMax, onlyPeers))
		_ = oldest.Close()
	}
	return nil
}

func (n *Network) serveCaller(raw net.Conn, receive func([]byte) error) {
	hangUp := func() { _ = raw.Close() }
	defer hangUp()
	defer context.AfterFunc(n.ctx, hangUp)()
	if tcp, ok := raw.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(keepAlive)
	}
	conn, t := n.welcome(raw)
	n.mu.Lock()
	n.greeting = slices.DeleteFunc(n.greeting, func(c net.Conn) bool { return c == raw })
	n.mu.Unlock()
	if conn != nil {
		n.inTurn(t, raw, func() { n.complainOfCaller(raw.RemoteAddr(), n.readFrames(conn, receive)) })
	}
	n.mu.Lock()
	n.accepted--
	n.mu.Unlock()
}

// welcome returns the connection to read frames from, or nil after it has logged why not.
func (n *Network) welcome(raw net.Conn) (net.Conn, ticket) {
	deadline := n.o.Clock.AfterFunc(prefaceWithin, func() { _ = raw.Close() })
	defer deadline.Stop()
	conn, err := n.answer(raw)
	if err == nil {
		var t ticket
		if t, err = readTicket(conn); err == nil {
			err = n.introduce(conn, t)
		}
		if err == nil {
			return conn, t
		}
	}
	n.refused.Add(1)
	// A health check connects and hangs up. That is no fault, and is not logged.
	if hungUp(err) && !deadline.Stop() {
		err = faultf("silent", "it has sent no preface within %v; %s", prefaceWithin, onlyPeers)
	}
	n.complainOfCaller(raw.RemoteAddr(), err)
	// To close with bytes unread would reset the connection, and the answer might be lost.
	if tcp, ok := raw.(*net.TCPConn); ok && !hungUp(err) && tcp.CloseWrite() == nil {
		_, _ = io.CopyN(io.Discard, raw, lingerBytes)
	}
	return nil, ticket{}
}

// answer is the accepting side of the handshake and the preface.
func (n *Network) answer(raw net.Conn) (net.Conn, error) {
	conn := raw
	got, err := readPreface(raw)
	if err != nil {
		return nil, err
	}
	if n.o.TLS != nil {
		if got[0] != tlsHandshake {
			_, _ = io.WriteString(raw, tlsRefusal)
			if strings.HasPrefix(got, magic) {
				return nil, faultf("no TLS", "it speaks plain text, and this broker TLS; %s", sameTLS)
			}
			return nil, judgePreface(got)
		}
		conn = tls.Server(&replayed{raw, io.MultiReader(strings.NewReader(got), raw)},
			n.Certificates().config)
		if got, err = readPreface(conn); hungUp(err) {
			return nil, err
		} else if err != nil {
			return nil, tlsFault(err)
		}
	}
	// Also a preface that is refused is answered, so that the other side can tell why.
	_, err = io.WriteString(conn, preface)
	if wrong := judgePreface(got); wrong != nil {
		return nil, wrong
	}
	return conn, err
}

// replayed is a connection whose first bytes were looked at and are read again.
type replayed struct {
	net.Conn
	all io.Reader
}

func (r *replayed) Read(b []byte) (int, error) { return r.all.Read(b) }

// readFrames returns why the connection is over.
func (n *Network) readFrames(conn net.Conn, receive func([]byte) error) error {
	r := bufio.NewReaderSize(conn, readBufferBytes)
	for {
		frame, err := readFrame(r)
		if hungUp(err) {
			return err
		}
		if err != nil {
			return faultf("corrupt", "%v; if this comes again, check the network between the two "+
				"machines and their memory", err)
		}
		n.received.Add(int64(len(frame)))
		if err := receive(frame); err != nil {
			return faultf("frame", "its frame was refused: %v", err)
		}
	}
}
