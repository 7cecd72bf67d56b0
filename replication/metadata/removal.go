package metadata

import (
	"maps"
	"slices"
)

// This file takes brokers out of service: by a drain, a removal or a disaster recovery.

// SetDrained sets whether a broker avoids leadership.
type SetDrained struct {
	Node      int32 `json:"node"`
	IsDrained bool  `json:"drained"`
}

func applyDrained(m *Image, c SetDrained) (*Image, Result, error) {
	next := m.clone()
	next.drained = slices.DeleteFunc(slices.Clone(m.drained), func(node int32) bool {
		return node == c.Node
	})
	if c.IsDrained {
		next.drained = append(next.drained, c.Node)
		slices.Sort(next.drained)
	}
	return next, Result{}, nil
}

// IsDrained reports whether an operator has drained the broker.
func (m *Image) IsDrained(node int32) bool { return slices.Contains(m.drained, node) }

// AvoidsLeadership reports whether the broker should lead only where no other broker can.
func (m *Image) AvoidsLeadership(node int32) bool {
	return m.IsDrained(node) || m.IsBeingRemoved(node)
}

// RemoveBrokers removes brokers that no Raft group lists, and bans their disks.
type RemoveBrokers struct {
	Nodes []int32 `json:"nodes"`
}

func applyRemoveBrokers(m *Image, c RemoveBrokers) (*Image, Result, error) {
	next := m.withoutBrokers(c.Nodes)
	for _, node := range c.Nodes {
		next.removed = with(next.removed, node, m.NextIncarnation())
	}
	return next, Result{}, nil
}

func (m *Image) withoutBrokers(nodes []int32) *Image {
	next := m.clone()
	next.brokers = maps.Clone(m.brokers)
	for _, node := range nodes {
		delete(next.brokers, node)
	}
	next.drained = slices.DeleteFunc(slices.Clone(m.drained), func(node int32) bool {
		return slices.Contains(nodes, node)
	})
	return next
}

// IsLeavingMetadata reports whether the broker is a former voter that the metadata Raft group is
// removing. The broker itself is removed as soon as that has committed.
func (m *Image) IsLeavingMetadata(node int32) bool {
	g := m.replicaGroups[MetadataGroup]
	return g != nil && slices.ContainsFunc(g.Leaving, func(l Member) bool { return l.Node == node })
}

// WasRemoved reports whether RemoveBrokers has removed a node ID that has not been used since.
func (m *Image) WasRemoved(node int32) bool {
	return m.removed[node] != 0 && m.brokers[node] == nil
}

// IsBanned reports whether a member was on a broker that RemoveBrokers has removed.
func (m *Image) IsBanned(member Member) bool {
	return member.Incarnation < m.removed[member.Node]
}

// The lost brokers may have committed changes that no survivor has. A disaster recovery therefore
// skips more disk incarnations, Raft group IDs, partition numbers and producer IDs than those
// changes can have used.
const (
	incarnationsSkipped  = 1 << 16
	replicaGroupsSkipped = 1 << 16
	partitionsSkipped    = 1 << 24
	producerIDsSkipped   = 1 << 32
)

// Recover removes permanently lost brokers. The same proposal removes those brokers from all Raft
// groups. It cancels the running operations, whose plans may depend on the lost brokers.
type Recover struct {
	Lost []int32 `json:"lost,omitempty"`
}

func applyRecover(m *Image, c Recover) (*Image, Result, error) {
	next := m.withoutBrokers(c.Lost)
	next.cancelOperations()
	next.lastIncarnation += incarnationsSkipped
	next.nextReplicaGroup += replicaGroupsSkipped
	next.nextPartition += partitionsSkipped
	next.nextProducerID += producerIDsSkipped
	next.recoveryIncarnation = next.NextIncarnation()
	return next, Result{}, nil
}

// RecoveryIncarnation returns the first disk incarnation after the last disaster recovery, or 0 if
// there was none.
func (m *Image) RecoveryIncarnation() DiskIncarnation { return m.recoveryIncarnation }

// IsRemoved reports whether a removal or a recovery has banned a member. A recovery bans a member
// that is older than the recovery, and not on the disk of a survivor. That includes members of
// which only the lost brokers knew.
func (m *Image) IsRemoved(member Member) bool {
	known := m.brokers[member.Node]
	return m.IsBanned(member) || member.Incarnation < m.recoveryIncarnation &&
		(known == nil || known.Incarnation > member.Incarnation)
}
