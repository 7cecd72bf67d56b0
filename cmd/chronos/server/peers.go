package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/kafkaproto/peer"
	"github.com/chronosdb/chronosdb/replication/cluster"
)

// openPeers starts the peer network and creates the broker. It does nothing on a single node.
func (s *Server) openPeers() error {
	c := &s.config.Cluster
	if !c.IsEnabled() {
		return nil
	}
	listener, err := listen(s.o.PeerListener, c.PeerAddr)
	if err != nil {
		if held := s.checkDataDirLock(); held != nil {
			return held
		}
		return fmt.Errorf("%w; choose another address with --peer-addr", err)
	}
	peers, err := c.PeerList()
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	logger := s.logger.Named("cluster")
	s.peers = peer.New(peer.Options{
		Listener: listener, TLS: s.peerTLS, AllowPlaintext: c.AllowPlaintext, Clock: s.o.Clock,
		Logger: logger,
	})
	clientAddr, security := registrationOf(s.config)
	if s.config.AdvertisedAddr == "" && config.IsLoopback(clientAddr) &&
		!config.IsLoopback(s.config.AdvertisedPeerAddr()) {
		logger.Warn(fmt.Sprintf("other brokers reach this one at %s, but it advertises %s to clients,"+
			" which works only on this machine; set --kafka-addr or --advertised-addr",
			s.config.AdvertisedPeerAddr(), clientAddr))
	}
	s.broker = cluster.New(cluster.Options{
		Node: int32(s.config.NodeID), PeerAddr: s.config.AdvertisedPeerAddr(), ClientAddr: clientAddr,
		Rack: c.Rack, Weight: int32(c.Weight), Peers: peers, Join: c.JoinList(), Security: security,
		AcceptLoss: c.AcceptLoss, Network: cmp.Or[cluster.Network](s.o.peerNetwork, s.peers),
		SlowAddrs: s.peers.SlowAddrs, Clock: s.o.Clock, Logger: logger,
	})
	s.peers.Identify(s.broker)
	s.peers.Start(s.broker.Receive, s.broker.Gone)
	return nil
}

// address is a net.Addr for a TCP address that has no listener yet.
type address string

// Network implements net.Addr.
func (a address) Network() string { return "tcp" }

// String implements net.Addr.
func (a address) String() string { return string(a) }

// awaitCluster lets the coordinators track partition leadership, and then waits until the broker is
// ready for clients. It does nothing on a single node.
func (s *Server) awaitCluster(ctx context.Context) error {
	if s.broker == nil {
		return nil
	}
	s.coordinators.JoinCluster()
	s.health.Waiting(func() string {
		return cmp.Or(s.broker.RaiseObstacle(), "waiting for a quorum of brokers")
	})
	return s.broker.AwaitReady(ctx)
}
