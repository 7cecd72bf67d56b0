package server

import (
	"fmt"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// peerReadings returns the health readings for a broker's addresses, settings and certificates.
func (s *Server) peerReadings() []condition.Reading {
	return []condition.Reading{
		addressesReading(s.broker.AddressConflicts(), s.broker.View().Brokers),
		otherClusterReading(s.broker.Foreign()),
		securitySettingsReading(s.broker.View().Brokers),
		certificateReading("peer_certificate", "between brokers", s.peers.Certificates(), s.clock.Now()),
	}
}

// addressesReading reports two brokers that advertise the same address, or a mix of loopback and
// other client addresses. It accepts loopback addresses on all brokers, which is usual for
// containers on one machine.
func addressesReading(
	clashes []cluster.AddressConflict, brokers []topology.BrokerState,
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
	// These maps are keyed by listener name. A listener for local tools may be on loopback everywhere.
	locals, remotes := map[string]*metadata.Broker{}, map[string]*metadata.Broker{}
	for _, b := range brokers {
		for _, l := range b.Listeners() {
			if config.IsLoopback(l.Addr) {
				locals[l.Name] = b.Broker
			} else {
				remotes[l.Name] = b.Broker
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(locals)) {
		if local, remote := locals[name], remotes[name]; remote != nil {
			r.Level = condition.Near
			r.Summary = fmt.Sprintf("broker %d advertises the address %s, which clients on other machines"+
				" cannot reach, while broker %d advertises %s", local.Node, local.AddrOn(name), remote.Node,
				remote.AddrOn(name))
			r.Remedy = fmt.Sprintf("restart broker %d with an address in %s that all clients can reach",
				local.Node, cluster.AdvertisingFlag(name))
		}
	}
	return r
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
