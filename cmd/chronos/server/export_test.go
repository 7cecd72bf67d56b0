package server

import (
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// WithRemote returns options that ignore the flags of tiered storage.
func (o Options) WithRemote(c tier.Config) Options {
	o.tuneStorage = func(storage *replication.Options) { storage.Remote = c }
	return o
}

// Simulated returns options with another network between brokers, and with storage options that have no flag.
func (o Options) Simulated(peers cluster.Network, tune func(*replication.Options)) Options {
	o.peerNetwork, o.tuneStorage = peers, tune
	return o
}

// Replicas returns the server's storage.
func (s *Server) Replicas() *replication.Manager { return s.replicas }
