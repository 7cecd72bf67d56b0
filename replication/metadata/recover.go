package metadata

import (
	"maps"

	"github.com/chronosdb/chronosdb/log/mutant"
)

// The lost brokers may have committed changes that no survivor has. A recovery skips more lives,
// partition numbers and producer ids than those changes can have used.
const (
	livesSkipped       = 1 << 16
	partitionsSkipped  = 1 << 24
	producerIDsSkipped = 1 << 32
)

// Recover removes brokers that are lost for good, and raises the cluster to RecoveryLevel. Its
// proposal also takes those brokers out of all replica groups.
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
		next.lastLife += livesSkipped
		next.nextPartition += partitionsSkipped
		next.nextProducerID += producerIDsSkipped
	}
	next.recoveryLife = next.NextLife()
	return next, Result{}, nil
}

// RecoveryLife returns the first life after the last recovery, or 0 if there was none.
func (m *Image) RecoveryLife() Life { return m.recoveryLife }

// IsRemoved reports whether a recovery has banned a member: it is older than the recovery, and not
// on the disk of a survivor. That includes members of which only the lost brokers knew.
func (m *Image) IsRemoved(member Member) bool {
	known := m.brokers[member.Node]
	return member.Life < m.recoveryLife && (known == nil || known.Life > member.Life)
}
