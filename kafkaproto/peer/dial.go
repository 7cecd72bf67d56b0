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
	// resolveTimeout limits name resolution. The resolver waits 5 s for a dead name server before it
	// tries the next one, and does so for each search domain.
	resolveTimeout = 30 * time.Second
	// dialTimeout limits connecting, TLS and the preface together. It is short because, after a
	// network outage, a new dial succeeds sooner than the retransmissions of an old one.
	dialTimeout = 2 * time.Second
)

var errUnresolved = fmt.Errorf(
	"DNS timeout: the peer's name was not resolved within %v; check the name servers",
	resolveTimeout)

var errDialTimeout = fmt.Errorf(
	"dial timeout after %v: the peer is down, paused or unreachable, or "+
		"the address is not a peer port", dialTimeout)

// dial connects to addr and completes the handshake. The link is closed when ctx ends.
func (n *Network) dial(ctx context.Context, addr string, t connID) (*link, error) {
	attempt, cancel := context.WithCancel(ctx)
	defer cancel()
	deadline := n.o.Clock.AfterFunc(resolveTimeout, cancel)
	defer deadline.Stop()
	var isResolved atomic.Bool
	dialer := net.Dialer{KeepAliveConfig: keepAlive, Resolver: n.o.Resolver}
	dialer.Control = func(_, resolved string, socket syscall.RawConn) error {
		if !isResolved.Swap(true) {
			deadline.Reset(dialTimeout)
		}
		return n.beforeConnect(resolved, socket)
	}
	raw, err := dialer.DialContext(attempt, "tcp", addr)
	switch {
	case err == nil:
	case attempt.Err() == nil:
		return nil, err
	case isResolved.Load():
		return nil, errDialTimeout
	default:
		return nil, errUnresolved
	}
	keep := context.AfterFunc(attempt, func() { _ = raw.Close() })
	conn, err := n.dialHandshake(raw, addr, t)
	if !keep() {
		err = errDialTimeout
	}
	if err != nil {
		_ = raw.Close()
		return nil, err
	}
	return n.newLink(ctx, addr, raw, conn), nil
}

// beforeConnect checks the resolved address against the plaintext policy and sets socket options.
func (n *Network) beforeConnect(resolved string, socket syscall.RawConn) error {
	if err := n.checkPlaintext(resolved); err != nil {
		return err
	}
	return socket.Control(setUserTimeout)
}

// dialHandshake runs the dialer's side of the handshake.
func (n *Network) dialHandshake(raw net.Conn, addr string, t connID) (net.Conn, error) {
	conn := raw
	if n.o.TLS != nil {
		config := n.o.TLS.config().Clone()
		config.ServerName, _, _ = net.SplitHostPort(addr)
		conn = tls.Client(raw, config)
	}
	if _, err := io.WriteString(conn, preface); err != nil {
		return nil, explainHandshakeError(err)
	}
	got, err := readPreface(conn)
	if err != nil {
		return nil, explainHandshakeError(err)
	}
	if err := checkPreface(got); err != nil {
		return nil, err
	}
	if _, err := conn.Write(t.bytes()); err != nil {
		return nil, explainHandshakeError(err)
	}
	return conn, nil
}

// explainHandshakeError converts an I/O error in dialHandshake to a fault with advice.
func explainHandshakeError(err error) error {
	if header, ok := errors.AsType[tls.RecordHeaderError](err); ok {
		if strings.HasPrefix(magic, string(header.RecordHeader[:])) {
			return faultf("no TLS", "the peer uses plaintext, but this broker uses TLS; %s", sameTLS)
		}
		return faultf("stranger",
			"the response to the TLS handshake was %q, so the address is not a peer port; %s",
			header.RecordHeader[:], onlyPeers)
	}
	if hungUp(err) {
		return faultf("hung up", "the peer disconnected without a preface; unless it is shutting down, "+
			"check that the address is its peer port and not the Kafka clients' port, and see its log")
	}
	return tlsFault(err)
}

func tlsFault(err error) error {
	return faultf("TLS", "TLS failed: %v. Each broker needs a --peer-cert that is signed by the "+
		"--peer-ca of the others and names the host or IP address at which they dial it", err)
}

// hungUp reports whether err is a disconnect or a socket error, rather than a TLS or framing error.
func hungUp(err error) bool {
	_, system := errors.AsType[syscall.Errno](err)
	return system || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		errors.Is(err, net.ErrClosed)
}
