package cluster

import (
	"slices"

	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// Heartbeats carry the level of each broker's disk. This file passes the levels to the Raft groups,
// and explains the trouble that they cause.

// OnDiskLevel tells the other brokers at once that this broker's level has changed. It does not
// block.
func (b *Broker) OnDiskLevel() { b.triggerHeartbeat() }

// IsAnyDiskFull reports whether a live broker's disk is full.
func (b *Broker) IsAnyDiskFull() bool {
	return slices.ContainsFunc(b.View().Brokers, func(s topology.BrokerState) bool {
		return s.IsAlive && s.DiskLevel >= space.Full
	})
}

// memberDisks implements raftgroup.Disks for the Raft group of a Member. The metadata Raft group
// has none, because every broker needs the metadata in order to free its disk.
type memberDisks struct {
	b *Broker
	m *Member
}

// Level implements raftgroup.Disks.
func (d memberDisks) Level(id raftgroup.MemberID) space.Level {
	node := topology.NodeOf(id)
	if node == d.b.o.Node {
		return d.b.node.Reserve.Level()
	}
	return d.b.View().DiskLevel(node)
}

// IsRunning implements raftgroup.Disks.
func (d memberDisks) IsRunning(id raftgroup.MemberID) bool {
	s := d.b.View().Broker(topology.NodeOf(id))
	isOfGroup := func(m topology.MemberState) bool { return m.Group == d.m.id }
	return s != nil && s.IsAlive && !s.DiskHangs && slices.ContainsFunc(s.Members, isOfGroup)
}

// Usage implements raftgroup.Disks.
func (d memberDisks) Usage() space.Usage { return d.b.node.Reserve.Usage() }

// Trim implements raftgroup.Disks.
func (d memberDisks) Trim(id raftgroup.PartitionID, start raftgroup.Offset) error {
	return d.m.partition(id).Trim(start)
}

// QuorumLevel implements partition.RaftGroup.
func (r *runner) QuorumLevel() space.Level {
	if g := r.Group(); g != nil {
		return g.QuorumLevel()
	}
	return space.Ample
}
