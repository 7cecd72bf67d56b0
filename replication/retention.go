package replication

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// RetentionGuard decides how much retention may delete in topics that may hold jobs. It is called
// once in each round of retention, with the offset up to which retention would delete in each such
// partition. It lowers the offsets of partitions whose records are still needed.
type RetentionGuard func(limits map[*partition.Partition]batch.Offset)

// GuardRetention sets the guard. Until then, retention deletes nothing in those topics.
func (m *Manager) GuardRetention(guard RetentionGuard) { m.retentionGuard.Store(&guard) }

// retentionLimits returns the limits for Partition.EnforceRetention. A partition that is missing
// has the limit 0, so it keeps everything if it gets its leadership during the round.
func (m *Manager) retentionLimits() map[*partition.Partition]batch.Offset {
	image, hasLetters := m.Image(), false
	for t := range image.EachTopic() {
		hasLetters = hasLetters || t.Config.AcceptsDeadLetters
	}
	guard := m.retentionGuard.Load()
	limits, unguarded := map[*partition.Partition]batch.Offset{}, []*partition.Partition{}
	for _, p := range m.partitions() {
		// A dead letter may point to a record in any topic of the clients.
		t, c := image.Topic(p.Topic()), p.Config()
		mayBeSource := hasLetters && t != nil && !t.Internal
		if !c.RetentionWaitsForShares && !c.AcceptsDeadLetters && !mayBeSource {
			unguarded = append(unguarded, p)
		} else if to := p.RetentionPoint(); guard != nil && to > p.LogStart() {
			limits[p] = to
		}
	}
	if guard != nil {
		(*guard)(limits)
	}
	for _, p := range unguarded {
		limits[p] = partition.Unguarded
	}
	return limits
}
