package server

import (
	"fmt"
	"net"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/kafkaproto/peer"
	"github.com/chronosdb/chronosdb/replication/cluster"
)

// certificateWarnPeriod is how long before its expiry a certificate is reported.
const certificateWarnPeriod = 14 * 24 * time.Hour

// peerReadings returns the health readings for a broker's addresses and certificates.
func (s *Server) peerReadings() []condition.Reading {
	return []condition.Reading{
		addressesReading(s.broker.AddressConflicts(), s.broker.View().Brokers),
		otherClusterReading(s.broker.Foreign()),
		certificateReading(s.peers.Certificates(), s.clock.Now()),
	}
}

// addressesReading reports two brokers that advertise the same address, or a mix of loopback and
// other client addresses. It accepts loopback addresses on all brokers, which is usual for
// containers on one machine.
func addressesReading(
	clashes []cluster.AddressConflict, brokers []cluster.BrokerState,
) condition.Reading {
	r := condition.Reading{Name: "addresses"}
	if len(clashes) > 0 {
		c := clashes[0]
		r.Level = condition.Failing
		r.Summary = fmt.Sprintf("brokers %d and %d both advertise the %s address %s", c.Nodes[0],
			c.Nodes[1],
			c.Kind, c.Addr)
		r.Remedy = "restart one of them with its own " + c.Flag
		return r
	}
	var local, remote *cluster.BrokerState
	for i, b := range brokers {
		if isLocalAddr(b.ClientAddr) {
			local = &brokers[i]
		} else {
			remote = &brokers[i]
		}
	}
	if local != nil && remote != nil {
		r.Level = condition.Near
		r.Summary = fmt.Sprintf("broker %d advertises the address %s, which clients on other machines"+
			" cannot reach, while broker %d advertises %s", local.Node, local.ClientAddr, remote.Node,
			remote.ClientAddr)
		r.Remedy = fmt.Sprintf("restart broker %d with a --kafka-addr or an --advertised-addr that all"+
			" clients can reach", local.Node)
	}
	return r
}

func isLocalAddr(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return isLocalHost(host)
}

// otherClusterReading reports contact with a broker of another cluster. The level is Failing only
// on the broker that appears to have bootstrapped a second cluster, because a misconfigured broker
// must not make a healthy cluster fail its checks.
func otherClusterReading(f *cluster.Foreign) condition.Reading {
	r := condition.Reading{Name: "other_cluster"}
	if f != nil {
		r.Level, r.Summary, r.Remedy = condition.Near, f.Description(), f.Remedy()
		if f.IsSecond {
			r.Level = condition.Failing
		}
	}
	return r
}

// certificateReading reports a peer certificate that has expired, expires soon or cannot be
// reloaded. c is nil for a broker without TLS.
func certificateReading(c *peer.CertificateState, now time.Time) condition.Reading {
	r := condition.Reading{
		Name:   "peer_certificate",
		Remedy: "replace the certificate files; the broker reloads them without a restart",
	}
	if c == nil {
		return r
	}
	which := fmt.Sprintf("the certificate %q in %s", c.Subject, c.Flag)
	switch left, end := c.Expires.Sub(now), c.Expires.UTC().Format(time.RFC3339); {
	case left < 0:
		r.Level = condition.Failing
		r.Summary = fmt.Sprintf("%s expired at %s, so new connections between brokers fail", which, end)
	case left < certificateWarnPeriod || c.ReloadErr != nil:
		r.Level, r.Summary = condition.Near, fmt.Sprintf("%s expires at %s", which, end)
	}
	if c.ReloadErr != nil {
		r.Summary += fmt.Sprintf(", and the files on disk cannot be used: %v", c.ReloadErr)
	}
	return r
}
