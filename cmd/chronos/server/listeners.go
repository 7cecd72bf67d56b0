package server

import (
	"fmt"
	"net"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/kafkaproto"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// endpoint is a listener for Kafka clients with the address to which it is bound.
type endpoint struct {
	config.Listener
	bound net.Addr
}

func (e endpoint) advertised() string { return advertisedFor(e.Advertised, e.Addr, e.bound) }

// advertised returns the address that clients of the first listener get now.
func (s *Server) advertised() string { return s.kafka.Advertised() }

// advertise replaces that address. Only a single node may do so, because it registers nowhere.
func (s *Server) advertise(addr string) error { return s.kafka.Advertise(addr) }

// listenForClients binds all Kafka listeners and records them in s.endpoints.
func (s *Server) listenForClients() (all []kafkaproto.Listener, _ error) {
	for _, l := range s.config.Listeners() {
		var given net.Listener
		if l.IsDefault() {
			given = s.o.KafkaListener
		}
		socket, err := listen(given, l.Addr)
		if err != nil {
			closeListeners(all)
			return nil, fmt.Errorf("%w; choose another address with %s", err, l.Flag())
		}
		e := endpoint{l, socket.Addr()}
		s.endpoints = append(s.endpoints, e)
		all = append(all, kafkaproto.Listener{
			Name: l.Name, Protocol: l.Protocol, Listener: socket, Advertised: e.advertised(),
			Mechanisms: l.Mechanisms,
		})
	}
	return all, nil
}

func closeListeners(all []kafkaproto.Listener) {
	for _, l := range all {
		_ = l.Listener.Close() // The start has already failed.
	}
}

// registrationOf returns what a broker tells its cluster about its listeners. It does so before it
// binds them. clientAddr is empty if there is no default listener.
func registrationOf(c *config.Config) (clientAddr string, security metadata.BrokerSecurity) {
	for _, l := range c.Listeners() {
		advertised := endpoint{l, address(l.Addr)}.advertised()
		if !l.IsDefault() {
			security.Listeners = append(security.Listeners,
				metadata.Listener{Name: l.Name, Protocol: l.Protocol.String(), Addr: advertised})
			continue
		}
		if clientAddr = advertised; l.Protocol != api.Plaintext {
			security.Protocol = l.Protocol.String()
		}
	}
	if mode := c.Authorization(); mode != authz.Off {
		security.Authorization = mode.String()
	}
	return clientAddr, security
}

// tlsHostsOf returns the hosts that the TLS listeners advertise.
func tlsHostsOf(c *config.Config) (hosts []string) {
	for _, l := range c.Listeners() {
		if l.Protocol.UsesTLS() {
			hosts = append(hosts, hostOf(endpoint{l, address(l.Addr)}.advertised()))
		}
	}
	return hosts
}

// hostOf returns "" unless addr is host:port.
func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}

// advertisedFor returns the address to advertise to clients. Unless an address is configured, it
// combines the listen host with the bound port. A wildcard host becomes 127.0.0.1, which works only
// for local clients; banner.warnings reports that case.
func advertisedFor(configured, listen string, bound net.Addr) string {
	if configured != "" {
		return configured
	}
	host, _, err := net.SplitHostPort(listen)
	_, port, err2 := net.SplitHostPort(bound.String())
	if err != nil || err2 != nil {
		return bound.String()
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port)
}
