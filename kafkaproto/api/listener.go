package api

import (
	"fmt"
	"strings"
)

// Protocol is the security protocol of a listener, as in Kafka's security.protocol.
type Protocol int8

// The protocols have Kafka's numbers.
const (
	Plaintext Protocol = iota
	SSL
	SASLPlaintext
	SASLSSL
)

var protocolNames = [...]string{"plaintext", "ssl", "sasl_plaintext", "sasl_ssl"}

// ParseProtocol returns the protocol with the given name, in any letter case.
func ParseProtocol(name string) (Protocol, error) {
	for p, known := range protocolNames {
		if strings.EqualFold(name, known) {
			return Protocol(p), nil
		}
	}
	return 0, fmt.Errorf("unknown protocol %q; use plaintext, ssl, sasl_plaintext or sasl_ssl", name)
}

// String returns the name that the flags use.
func (p Protocol) String() string { return protocolNames[p] }

// KafkaName returns the value that clients set as security.protocol.
func (p Protocol) KafkaName() string { return strings.ToUpper(p.String()) }

// UsesTLS reports whether connections are encrypted.
func (p Protocol) UsesTLS() bool { return p == SSL || p == SASLSSL }

// UsesSASL reports whether clients must authenticate with SASL.
func (p Protocol) UsesSASL() bool { return p == SASLPlaintext || p == SASLSSL }

// Listener describes one of this broker's listeners.
type Listener struct {
	Name     string
	Protocol Protocol
	// Host and Port are the address that is advertised to the listener's clients.
	Host string
	Port int32
	// Mechanisms are the SASL mechanisms that the listener offers.
	Mechanisms []string
}

// listener returns the listener on which the request arrived.
func (c *call) listener() *Listener { return c.s.Listener(c.session.Listener) }

// Listener returns the current state of a listener, given its index in Options.Listeners.
func (s *Service) Listener(index int) *Listener {
	if l := s.readvertised.Load(); l != nil && index == 0 {
		return l
	}
	return &s.o.Listeners[index]
}

// Advertise changes the advertised address of the first listener. Other brokers do not learn of it.
func (s *Service) Advertise(host string, port int32) {
	l := s.o.Listeners[0]
	l.Host, l.Port = host, port
	s.readvertised.Store(&l)
}
