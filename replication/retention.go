package replication

import (
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// RetentionGuard decides how much retention may delete in topics that hold jobs, or to which a dead
// letter may point. It is called once in each round of retention, with the offset up to which
// retention would delete in each such partition. It lowers the offsets of partitions whose records
// are still needed.
type RetentionGuard func(limits map[*partition.Partition]batch.Offset)

// GuardRetention sets the guard. Until then, retention deletes nothing in those topics.
func (m *Manager) GuardRetention(guard RetentionGuard) { m.retentionGuard.Store(&guard) }

// retentionLimits returns the limits for Partition.EnforceRetention. A partition keeps everything
// if it gets the config of a queue during the round, or needs the guard and gets its leadership.
func (m *Manager) retentionLimits() map[*partition.Partition]partition.RetentionLimit {
	limits := map[*partition.Partition]partition.RetentionLimit{}
	guarded, guard := map[*partition.Partition]batch.Offset{}, m.retentionGuard.Load()
	image := m.store.Image()
	hasLetters := image.HasDeadLetterTopic()
	for _, p := range m.partitions() {
		c, t := p.Config(), image.Topic(p.Topic())
		limit := partition.RetentionLimit{CoversJobs: c.HoldsJobs()}
		mayHaveDead := hasLetters && t != nil && t.WaitsForPointers()
		if !mayHaveDead && !c.HoldsJobs() {
			limit.KeepFrom = math.MaxInt64
		} else if to := p.RetentionPoint(); guard != nil && to > p.LogStart() {
			guarded[p] = to
		}
		limits[p] = limit
	}
	if guard != nil {
		(*guard)(guarded)
	}
	for p, to := range guarded {
		limits[p] = partition.RetentionLimit{KeepFrom: to, CoversJobs: limits[p].CoversJobs}
	}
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
