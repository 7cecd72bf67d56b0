package replication

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// RetentionGuard decides how much retention may delete in topics that hold jobs. It is called once
// in each round of retention, with the offset up to which retention would delete in each such
// partition. It lowers the offsets of partitions whose records are still needed.
type RetentionGuard func(limits map[*partition.Partition]batch.Offset)

// GuardRetention sets the guard. Until then, retention deletes nothing in those topics.
func (m *Manager) GuardRetention(guard RetentionGuard) { m.retentionGuard.Store(&guard) }

// retentionLimits returns the limits for Partition.EnforceRetention. A partition that is missing
// has the limit 0, so it keeps everything if it gets the config or its leadership during the round.
func (m *Manager) retentionLimits() map[*partition.Partition]batch.Offset {
	guard := m.retentionGuard.Load()
	if guard == nil {
		return nil
	}
	limits := map[*partition.Partition]batch.Offset{}
	for _, p := range m.partitions() {
		if c := p.Config(); !c.HoldsJobs() {
			continue
		}
		if to := p.RetentionPoint(); to > p.LogStart() {
			limits[p] = to
		}
	}
	(*guard)(limits)
	return limits
}

// KeepsForever reports whether a topic that holds jobs is never cleaned up, because its only
// cleanup policy is the compaction that ConfigOf overrides.
func (m *Manager) KeepsForever(t *metadata.Topic) bool {
	if !t.HoldsJobs() {
		return false
	}
	c := m.mergeConfig(t, m.store.Image().Defaults(), m.startupDefaults())
	return c.CleanupCompact && !c.CleanupDelete
}
