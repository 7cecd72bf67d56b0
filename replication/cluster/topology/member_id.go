package topology

import (
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// incarnationFactor exceeds all node IDs. It is a power of ten, so that the disk incarnation and
// the node ID are both readable in a decimal member ID.
const incarnationFactor = 10_000_000_000

// MemberID returns the Raft ID of a member. It contains the node ID, so messages can be routed
// without a membership table.
func MemberID(m metadata.Member) raftgroup.MemberID {
	return raftgroup.MemberID(m.Incarnation)*incarnationFactor + raftgroup.MemberID(m.Node)
}

// MemberIDs returns the Raft ID of each member.
func MemberIDs(members []metadata.Member) []raftgroup.MemberID {
	ids := make([]raftgroup.MemberID, len(members))
	for i, m := range members {
		ids[i] = MemberID(m)
	}
	return ids
}

// NoNode stands for no broker.
const NoNode int32 = -1

// NodeOf returns the broker of a Raft member, or NoNode for the ID 0.
func NodeOf(id raftgroup.MemberID) int32 {
	if id == 0 {
		return NoNode
	}
	return int32(id % incarnationFactor)
}

// MemberOf is the inverse of MemberID.
func MemberOf(id raftgroup.MemberID) metadata.Member {
	return metadata.Member{
		Node: NodeOf(id), Incarnation: metadata.DiskIncarnation(id / incarnationFactor),
	}
}

// NodesOf returns the sorted brokers of some Raft members, without duplicates.
func NodesOf(ids []raftgroup.MemberID) []int32 {
	nodes := make([]int32, len(ids))
	for i, id := range ids {
		nodes[i] = NodeOf(id)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}
