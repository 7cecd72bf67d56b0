package partition

import (
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Expired counts the offsets that retention would delete now if no restore held it back, and all
// offsets of the partition log. It ignores that retention may wait for share groups.
func (p *Partition) Expired() (expired, all int64) {
	p.work.Lock()
	defer p.work.Unlock()
	if p.closed.Load() {
		return 0, 0
	}
	start, end := p.LogStart(), p.log.End()
	point := start
	if c := p.config.Load(); c.CleanupDelete {
		policy := log.RetentionPolicy{Ms: c.RetentionMs, Bytes: c.RetentionBytes}
		now := clock.ToMs(clock.Unadvanced(p.node.Clock).Now())
		point = max(point, p.expiredBelowLocked(policy, now, end))
	}
	return int64(point - start), int64(end - start)
}
