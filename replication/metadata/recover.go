package metadata

import (
	"maps"

	"github.com/chronosdb/chronosdb/log/mutant"
)

// The lost brokers may have committed changes that no survivor has. A disaster recovery therefore
// skips more disk incarnations, partition numbers and producer IDs than those changes can have
// used.
const (
	incarnationsSkipped = 1 << 16
	partitionsSkipped   = 1 << 24
	producerIDsSkipped  = 1 << 32
)

// Recover removes permanently lost brokers, and raises the cluster to RecoveryLevel. The same
// proposal removes those brokers from all Raft groups.
type Recover struct {
	Lost []int32 `json:"lost,omitempty"`
}

func applyRecover(m *Image, c Recover) (*Image, Result, error) {
	next := m.clone()
	next.brokers = maps.Clone(m.brokers)
	for _, node := range c.Lost {
		delete(next.brokers, node)
	}
	next.level = max(next.level, RecoveryLevel)
	if !mutant.On(mutant.RecoveryReusesIDs) {
		next.lastIncarnation += incarnationsSkipped
		next.nextPartition += partitionsSkipped
		next.nextProducerID += producerIDsSkipped
	}
	next.recoveryIncarnation = next.NextIncarnation()
	return next, Result{}, nil
}

// RecoveryIncarnation returns the first disk incarnation after the last disaster recovery, or 0 if
// there was none.
func (m *Image) RecoveryIncarnation() DiskIncarnation { return m.recoveryIncarnation }

// IsRemoved reports whether a recovery has banned a member: it is older than the recovery, and not
// on the disk of a survivor. That includes members of which only the lost brokers knew.
func (m *Image) IsRemoved(member Member) bool {
	known := m.brokers[member.Node]
	return member.Incarnation < m.recoveryIncarnation &&
		(known == nil || known.Incarnation > member.Incarnation)
}
