package shares

import (
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// lettersStuckAfter is how long dead records may wait without progress before that is reported. A
// leader election in the dead-letter topic takes less.
const lettersStuckAfter = 5 * time.Second

// trend is what successive measurements say about one group.
type trend struct {
	last map[share.Partition]sample
	// backlogs counts the records that wait for a member, in the partitions where some have waited
	// since the previous measurement. It has 0 where a backlog may have just begun.
	backlogs map[share.Partition]int64
	// stuckLetters counts the dead records of partitions whose dead letters make no progress.
	stuckLetters int64
}

type sample struct {
	*Partition
	lettersMovedAt time.Duration
}

// next returns the trend after another measurement.
func (t trend) next(partitions []measurement, now time.Duration) trend {
	next := trend{last: map[share.Partition]sample{}, backlogs: map[share.Partition]int64{}}
	for i := range partitions {
		p := &partitions[i]
		s := sample{&p.Partition, now}
		if old, ok := t.last[p.key]; ok {
			if hasBacklog(old.Partition, s.Partition) {
				next.backlogs[p.key] = p.Undelivered + p.Ready
			} else if p.Undelivered > 0 && p.nextOffset() == old.nextOffset() {
				next.backlogs[p.key] = 0
			}
			if !haveLettersMoved(old.Partition, s.Partition) {
				s.lettersMovedAt = old.lettersMovedAt
			}
		}
		if now-s.lettersMovedAt >= lettersStuckAfter {
			next.stuckLetters += p.Dead
		}
		next.last[p.key] = s
	}
	return next
}

// nextOffset is the first offset that no member has had.
func (p *Partition) nextOffset() batch.Offset { return p.End - batch.Offset(p.Undelivered) }

func hasBacklog(old, p *Partition) bool {
	return p.Undelivered > 0 && p.nextOffset() < old.End ||
		p.Undelivered >= 0 && p.Ready > 0 && old.Ready > 0
}

// haveLettersMoved does not rely on the totals alone, which a leader of an older version omits.
func haveLettersMoved(old, p *Partition) bool {
	return old.Dead == 0 || p.Dead < old.Dead || p.Start != old.Start ||
		p.Totals.DeadLettered != old.Totals.DeadLettered
}

// needVisits returns the partitions whose leaders have work to do even if no member fetches.
func needVisits(partitions []measurement, members int) (keys []share.Partition) {
	for i := range partitions {
		if p := &partitions[i]; p.Dead > 0 || p.hasDeleted || p.Held > 0 && members == 0 {
			keys = append(keys, p.key)
		}
	}
	return keys
}
