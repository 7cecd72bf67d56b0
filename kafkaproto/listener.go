package kafkaproto

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/certs"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Listener is an address at which the server accepts clients.
type Listener struct {
	// Name links the listener to those of the same name on other brokers. Empty means
	// metadata.DefaultListener.
	Name     string
	Protocol api.Protocol
	// Listener accepts plain TCP connections, whatever the protocol. The server closes it.
	Listener net.Listener
	// Advertised is the "host:port" that clients are told to connect to. Empty means the listener's
	// own address.
	Advertised string
	// Mechanisms are the SASL mechanisms that the listener offers, if its protocol uses SASL.
	Mechanisms []string
}

func (l *Listener) ensureDefaults() {
	l.Name = cmp.Or(l.Name, metadata.DefaultListener)
	if l.Advertised == "" && l.Listener != nil {
		l.Advertised = l.Listener.Addr().String()
	}
}

// validate checks that o has everything that the listener's protocol needs.
func (l *Listener) validate(o *Options) error {
	missing := ""
	switch {
	case l.Listener == nil:
		missing = "an open Listener"
	case l.Protocol.UsesTLS() && o.TLS == nil:
		missing = "TLS certificates"
	case l.Protocol != api.Plaintext && o.Authenticator == nil:
		missing = "an Authenticator"
	case l.Protocol.UsesSASL() && len(l.Mechanisms) == 0:
		missing = "at least one SASL mechanism"
	default:
		_, err := l.describe()
		return err
	}
	return fmt.Errorf("kafkaproto: the %s listener %q needs %s", l.Protocol, l.Name, missing)
}

// describe returns the listener as package api needs it.
func (l *Listener) describe() (api.Listener, error) {
	host, text, err := net.SplitHostPort(l.Advertised)
	if err != nil {
		return api.Listener{}, fmt.Errorf("kafkaproto: advertised address %q is not host:port: %w",
			l.Advertised, err)
	}
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil || port == 0 {
		return api.Listener{}, fmt.Errorf(
			"kafkaproto: advertised address %q has no port from 1 to 65535", l.Advertised)
	}
	return api.Listener{
		Name: l.Name, Protocol: l.Protocol, Host: host, Port: int32(port), Mechanisms: l.Mechanisms,
	}, nil
}

// Advertise changes the advertised "host:port" of a single node's first listener.
func (s *Server) Advertise(addr string) error {
	l, err := (&Listener{Advertised: addr}).describe()
	if err == nil {
		s.api.Advertise(l.Host, l.Port)
	}
	return err
}

// Advertised returns the "host:port" that the first listener advertises now.
func (s *Server) Advertised() string {
	l := s.api.Listener(0)
	return net.JoinHostPort(l.Host, strconv.Itoa(int(l.Port)))
}

// listener is a Listener of a running server.
type listener struct {
	Listener
	index int         // in Options.Listeners
	tls   *tls.Config // nil if the protocol does not use TLS

	connections, logins, reauthentications atomic.Int64
	failures                               [api.LoginFailureKinds]atomic.Int64
}

func newListener(o *Options, index int) *listener {
	l := &listener{Listener: o.Listeners[index], index: index}
	if l.Protocol == api.SSL && o.TLS.HasClientCA() {
		l.tls = o.TLS.ServerConfig(certs.RequiredClientCert)
	} else if l.Protocol.UsesTLS() {
		l.tls = o.TLS.ServerConfig(certs.NoClientCert)
	}
	return l
}

func (l *listener) socket() net.Listener { return l.Listener.Listener }

// ListenerStats holds the statistics of one listener.
type ListenerStats struct {
	Name     string
	Protocol api.Protocol
	// Connections is the number of open connections.
	Connections int64
	// Logins counts the connections that completed the TLS handshake and the SASL exchange, as far as
	// the protocol has them. Reauthentications counts later SASL exchanges that succeeded.
	Logins, Reauthentications int64
	// Failures counts the connections that were closed for lack of authentication. It is indexed by
	// LoginFailure.
	Failures [api.LoginFailureKinds]int64
}

func (l *listener) stats() ListenerStats {
	s := ListenerStats{
		Name: l.Name, Protocol: l.Protocol, Connections: l.connections.Load(),
		Logins: l.logins.Load(), Reauthentications: l.reauthentications.Load(),
	}
	for i := range s.Failures {
		s.Failures[i] = l.failures[i].Load()
	}
	return s
}
