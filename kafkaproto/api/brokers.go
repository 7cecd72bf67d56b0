package api

import (
	"errors"
	"net"
	"slices"
	"strconv"

	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// What clients are told of who is where. A single node is a cluster of one that leads everything.

// broker is one as clients are told of it.
type broker struct {
	endpoint
	rack *string
}

// view returns how the cluster stands; nil on a single node.
func (s *Service) view() *cluster.View {
	if s.o.Cluster == nil {
		return nil
	}
	return s.o.Cluster.View()
}

func (s *Service) self() broker {
	return broker{endpoint: endpoint{s.o.Replicas.NodeID(), s.o.AdvertisedHost, s.o.AdvertisedPort}}
}

// brokers returns those that clients are to use.
func (s *Service) brokers(v *cluster.View) []broker {
	if v == nil {
		return []broker{s.self()}
	}
	var all []broker
	for _, b := range v.ForClients() {
		all = append(all, s.brokerOf(b.Broker))
	}
	return all
}

func (s *Service) brokerOf(known *metadata.Broker) broker {
	b := s.self()
	if known.Node != b.node {
		host, text, _ := net.SplitHostPort(known.ClientAddr) // That broker has checked it.
		port, _ := strconv.ParseUint(text, 10, 16)
		b.endpoint = endpoint{known.Node, host, int32(port)}
	}
	if known.Rack != "" {
		b.rack = &known.Rack
	}
	return b
}

// findBroker returns the broker of an id, whether it runs or not.
func (s *Service) findBroker(v *cluster.View, node int32) (_ broker, ok bool) {
	if v == nil {
		return s.self(), node == s.o.Replicas.NodeID()
	}
	if b := v.Broker(node); b != nil {
		return s.brokerOf(b.Broker), true
	}
	return broker{}, false
}

// controller returns the broker that admin clients are to ask. Any takes their requests, so it is
// this one while the metadata's leader takes no clients.
func (s *Service) controller(v *cluster.View) int32 {
	if v != nil {
		if b := v.Broker(v.Controller()); b != nil && b.IsHeard && b.Serves {
			return b.Node
		}
	}
	return s.o.Replicas.NodeID()
}

// respondingController is controller for a client that is probably about to connect to it. A client
// waits 10 s or more for a frozen broker, so another broker is named only if it responds now.
func (s *Service) respondingController(c *call, node int32) int32 {
	if self := s.o.Replicas.NodeID(); node != self && !s.o.Cluster.Responds(c.ctx, node) {
		return self
	}
	return node
}

// placed is where a partition is, and who leads it: -1 if none does.
type placed struct {
	leader, epoch             int32
	replicas, inSync, offline []int32
}

// errStaleMetadata closes the connection. Clients then ask another broker, as after a failure.
var errStaleMetadata = errors.New("this broker's disk hangs and its metadata is out of date; ask" +
	" another broker")

// checkCurrent refuses to describe topics from metadata that is known to be stale.
func (s *Service) checkCurrent() error {
	if v := s.view(); v != nil && v.IsStale() {
		return errStaleMetadata
	}
	return nil
}

// isPreferred says that the first replica leads.
func (p placed) isPreferred() bool { return len(p.replicas) > 0 && p.leader == p.replicas[0] }

// placeOf returns that of a partition, which need not exist.
func placeOf(v *cluster.View, t *metadata.Topic, index int32) placed {
	if t == nil || index < 0 || int(index) >= len(t.Partitions) {
		return placed{leader: -1, epoch: -1}
	}
	meta := &t.Partitions[index]
	if v == nil {
		return placed{meta.Leader, int32(meta.LeaderEpoch), meta.Replicas, meta.ISR, nil}
	}
	g, l := v.Image.ReplicaGroup(meta.Group), v.Leadership(meta.Group)
	if g == nil { // The view is a moment older than the topic.
		return placed{leader: -1, epoch: -1}
	}
	p := placed{leader: l.Node, epoch: int32(l.Term), replicas: g.Nodes()}
	if l.Node == cluster.NoNode && l.Term == 0 {
		p.epoch = -1 // No leader has been heard of since the start.
	}
	for _, node := range p.replicas {
		switch {
		case slices.Contains(l.InSync, node) && !v.Hangs(node):
			p.inSync = append(p.inSync, node)
		case !v.Hears(node) || v.Hangs(node):
			p.offline = append(p.offline, node)
		}
	}
	return p
}

// leaderHint returns whom a client should ask for a partition in the place of this node. In a
// cluster that has not found one yet, it is left to ask for metadata.
func (s *Service) leaderHint(t *metadata.Topic, index int32) (leader broker, epoch int32, ok bool) {
	v := s.view()
	p := placeOf(v, t, index)
	leader, ok = s.findBroker(v, p.leader)
	return leader, p.epoch, ok
}

// nearerReplica returns a replica in sync that is in a client's rack, if this one is not; else -1.
func (s *Service) nearerReplica(t *metadata.Topic, index int32, rack string) int32 {
	v := s.view()
	isNear := func(node int32) bool {
		b := v.Broker(node)
		return b != nil && b.Rack == rack && b.Serves
	}
	p := placeOf(v, t, index)
	if i := slices.IndexFunc(p.inSync, isNear); i >= 0 && p.leader == v.Self && !isNear(v.Self) {
		return p.inSync[i]
	}
	return -1
}
