package api

import (
	"errors"
	"net"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file derives the broker list and the partition placement that are reported to clients. A
// single node appears as a one-broker cluster that leads every partition.

// broker is a broker's endpoint and rack as advertised to clients.
type broker struct {
	endpoint
	rack *string
}

// view returns the current cluster state, or nil on a single node.
func (s *Service) view() *topology.View {
	if s.o.Cluster == nil {
		return nil
	}
	return s.o.Cluster.View()
}

// self returns this broker with its address on the listener of c.
func (s *Service) self(c *call) broker {
	l := c.listener()
	return broker{endpoint: endpoint{s.o.Replicas.NodeID(), l.Host, l.Port}}
}

// brokers returns the brokers that the client should connect to.
func (s *Service) brokers(c *call, v *topology.View) []broker {
	if v == nil {
		return []broker{s.self(c)}
	}
	var all []broker
	for _, known := range v.ForClients() {
		if b, ok := s.findBroker(c, v, known.Node); ok {
			all = append(all, b)
		}
	}
	return all
}

// findBroker returns the broker with the given ID, even if it is down. Its address is that of the
// listener with the same name as the listener of c. ok is false if it has no such listener.
func (s *Service) findBroker(c *call, v *topology.View, node int32) (_ broker, ok bool) {
	b := s.self(c)
	if v == nil {
		return b, node == b.node
	}
	known := v.Broker(node)
	if known == nil {
		return broker{}, false
	}
	if node != b.node {
		address := known.AddrOn(c.listener().Name)
		if address == "" {
			return broker{}, false
		}
		host, text, _ := net.SplitHostPort(address) // Validated by the advertising broker.
		port, _ := strconv.ParseUint(text, 10, 16)
		b.endpoint = endpoint{node, host, int32(port)}
	}
	if known.Rack != "" {
		b.rack = &known.Rack
	}
	return b, true
}

// hasListener reports whether the client can reach a broker through the listener that it uses.
func (s *Service) hasListener(c *call, v *topology.View, node int32) bool {
	_, ok := s.findBroker(c, v, node)
	return ok || c.session.isDirect
}

// listenerNotFoundSince is the first version of Metadata that has LISTENER_NOT_FOUND.
const listenerNotFoundSince = 6

// missingListener logs and returns the error code for partitions whose leader lacks the client's
// listener.
func (c *call) missingListener(t *metadata.Topic, leader int32) int16 {
	code := c.codeOf(refusef(kerr.ListenerNotFound,
		"the leader, broker %d, has no listener named %s; give all brokers the same listeners",
		leader, c.listener().Name), aboutTopic(t.Name, t.ID))
	if c.Key == metadataKey && c.Version < listenerNotFoundSince {
		return kerr.LeaderNotAvailable.Code
	}
	return code
}

// controller returns the broker to advertise as the controller: the metadata leader if it is alive
// and serves clients, and otherwise a deputy. Every broker accepts admin requests.
// An isolated broker names no controller, so that admin clients ask another broker.
func (s *Service) controller(c *call, v *topology.View) int32 {
	if v != nil && v.IsIsolated() {
		return topology.NoNode
	}
	if v != nil {
		b := v.Broker(v.Controller())
		if b != nil && b.IsAlive && b.Serves && !v.IsReplaced(b) && s.hasListener(c, v, b.Node) {
			return b.Node
		}
	}
	return s.deputy(c, v)
}

// deputy returns this broker, unless clients are not told of it, as when it is about to stop.
func (s *Service) deputy(c *call, v *topology.View) int32 {
	self, listed := s.o.Replicas.NodeID(), s.brokers(c, v)
	if len(listed) == 0 || slices.ContainsFunc(listed, func(b broker) bool { return b.node == self }) {
		return self
	}
	return listed[0].node
}

// respondingController returns node if it responds right now, and otherwise a deputy. It is used
// for clients that are probably about to connect to the controller, because they would wait 10 s or
// more for a frozen broker.
func (s *Service) respondingController(c *call, node int32) int32 {
	isPeer := node != topology.NoNode && node != s.o.Replicas.NodeID()
	if isPeer && !s.o.Cluster.Responds(c.ctx, node) {
		return s.deputy(c, s.view())
	}
	return node
}

// placement holds the leader and replicas of a partition. leader is -1 if there is none.
type placement struct {
	leader, epoch             int32
	replicas, inSync, offline []int32
	group                     metadata.ReplicaGroupID
	isMoving                  bool // set only by listedPlacement
}

// errStaleMetadata closes the connection. Clients then ask another broker, as after a failure.
var errStaleMetadata = errors.New(
	"this broker's disk is stalled and its metadata is stale; use another broker")

// checkCurrent returns errStaleMetadata if this broker's metadata is known to be stale.
func (s *Service) checkCurrent() error {
	if v := s.view(); v != nil && v.IsStale() {
		return errStaleMetadata
	}
	return nil
}

// isPreferred reports whether the preferred (first) replica is the leader.
func (p placement) isPreferred() bool { return len(p.replicas) > 0 && p.leader == p.replicas[0] }

// placementOf returns the placement of a partition. An unknown partition has leader and epoch -1.
func placementOf(v *topology.View, t *metadata.Topic, index int32) placement {
	if t == nil || index < 0 || int(index) >= len(t.Partitions) {
		return placement{leader: -1, epoch: -1}
	}
	meta := &t.Partitions[index]
	if v == nil {
		return placement{
			leader: meta.Leader, epoch: int32(meta.LeaderEpoch), replicas: meta.Replicas, inSync: meta.ISR,
		}
	}
	g := v.Image.ReplicaGroup(v.GroupOf(t, index))
	if g == nil { // The view predates the creation of the partition.
		return placement{leader: -1, epoch: -1, group: meta.Group}
	}
	l := v.Leadership(g.ID)
	p := placement{leader: l.Node, epoch: int32(l.Term), group: g.ID}
	if l.Node == topology.NoNode && l.Term == 0 {
		p.epoch = -1 // This broker has not seen a leader since it started.
	}
	p.setReplicas(v, g.Nodes())
	return p
}

// setReplicas sets the replicas, and finds those that are in sync and those that are offline.
func (p *placement) setReplicas(v *topology.View, replicas []int32) {
	l := v.Leadership(p.group)
	p.replicas, p.inSync, p.offline = replicas, nil, nil
	for _, node := range replicas {
		switch {
		case l.ShowsInSync(node) && !v.Hangs(node):
			p.inSync = append(p.inSync, node)
		case !v.IsAlive(node) || v.Hangs(node):
			p.offline = append(p.offline, node)
		}
	}
}

// leaderHint returns the current leader of a partition, to redirect a client. ok is false if no
// leader is known; the client must then refresh its metadata.
func (s *Service) leaderHint(
	c *call, t *metadata.Topic, index int32,
) (leader broker, epoch int32, ok bool) {
	v := s.view()
	p := placementOf(v, t, index)
	leader, ok = s.findBroker(c, v, p.leader)
	return leader, p.epoch, ok
}

// preferredReadReplica returns an in-sync replica in the client's rack if this broker is the leader
// and is in another rack. Otherwise it returns -1.
func (s *Service) preferredReadReplica(c *call, t *metadata.Topic, index int32, rack string) int32 {
	v := s.view()
	inRack := func(node int32) bool {
		b := v.Broker(node)
		return b != nil && b.Rack == rack && b.Serves && s.hasListener(c, v, node)
	}
	p := placementOf(v, t, index)
	if i := slices.IndexFunc(p.inSync, inRack); i >= 0 && p.leader == v.Self && !inRack(v.Self) {
		return p.inSync[i]
	}
	return -1
}
