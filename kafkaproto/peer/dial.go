package peer

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// resolveWithin bounds resolving a name. The resolver waits 5 s for a dead name server before it
	// asks the next one, and does so for each search domain.
	resolveWithin = 30 * time.Second
	// dialWithin bounds connecting, TLS and the preface together. It is short because a new dial finds
	// a healed network sooner than the retransmissions of an old one.
	dialWithin = 2 * time.Second
)

var errUnresolved = fmt.Errorf("its name was not resolved within %v; check the name servers",
	resolveWithin)

var errNoAnswer = fmt.Errorf("no answer within %v: it is down, stopped or cut off, or the address "+
	"is not a peer port", dialWithin)

// dial returns a link that lasts no longer than ctx.
func (n *Network) dial(ctx context.Context, addr string, t ticket) (*link, error) {
	attempt, cancel := context.WithCancel(ctx)
	defer cancel()
	deadline := n.o.Clock.AfterFunc(resolveWithin, cancel)
	defer deadline.Stop()
	var isResolved atomic.Bool
	dialer := net.Dialer{KeepAliveConfig: keepAlive, Resolver: n.o.Resolver}
	dialer.Control = func(_, resolved string, socket syscall.RawConn) error {
		if !isResolved.Swap(true) {
			deadline.Reset(dialWithin)
		}
		return n.beforeConnect(resolved, socket)
	}
	raw, err := dialer.DialContext(attempt, "tcp", addr)
	switch {
	case err == nil:
	case attempt.Err() == nil:
		return nil, err
	case isResolved.Load():
		return nil, errNoAnswer
	default:
		return nil, errUnresolved
	}
	keep := context.AfterFunc(attempt, func() { _ = raw.Close() })
	conn, err := n.greet(raw, addr, t)
	if !keep() {
		err = errNoAnswer
	}
	if err != nil {
		_ = raw.Close()
		return nil, err
	}
	return n.newLink(ctx, addr, raw, conn), nil
}

// beforeConnect sees the address that a host name was resolved to.
func (n *Network) beforeConnect(resolved string, socket syscall.RawConn) error {
	if err := n.checkPlaintext(resolved); err != nil {
		return err
	}
	return socket.Control(giveUpSoon)
}

// greet is the dialler's side of the handshake and the preface.
func (n *Network) greet(raw net.Conn, addr string, t ticket) (net.Conn, error) {
	conn := raw
	if n.o.TLS != nil {
		config := n.Certificates().config.Clone()
		config.ServerName, _, _ = net.SplitHostPort(addr)
		conn = tls.Client(raw, config)
	}
	if _, err := io.WriteString(conn, preface); err != nil {
		return nil, explainGreeting(err)
	}
	got, err := readPreface(conn)
	if err != nil {
		return nil, explainGreeting(err)
	}
	if err := judgePreface(got); err != nil {
		return nil, err
	}
	if _, err := conn.Write(t.bytes()); err != nil {
		return nil, explainGreeting(err)
	}
	return conn, nil
}

// explainGreeting turns the error of a read or write in greet into advice.
func explainGreeting(err error) error {
	if header, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		if strings.HasPrefix(magic, string(header.RecordHeader[:])) {
			return faultf("no TLS", "it speaks plain text, and this broker TLS; %s", sameTLS)
		}
		return faultf("stranger", "it answers TLS with %q, so it is not a peer port; %s",
			header.RecordHeader[:], onlyPeers)
	}
	if hungUp(err) {
		return faultf("hung up", "it hung up without a preface. If it is not just stopping, check "+
			"that the address is its peer port and not the Kafka clients' port, and see its log")
	}
	return tlsFault(err)
}

func tlsFault(err error) error {
	return faultf("TLS", "TLS failed: %v. Each broker needs a --peer-cert that is signed by the "+
		"--peer-ca of the others and names the host or IP address at which they dial it", err)
}

// hungUp tells the end of a connection from what TLS has to say.
func hungUp(err error) bool {
	_, system := errors.AsType[syscall.Errno](err)
	return system || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, net.ErrClosed)
}
