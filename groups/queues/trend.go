package queues

import (
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// deadLettersStuckAfter is how long dead-letter writes may make no progress before they are
// reported as stuck. It is longer than a leader election in the dead-letter topic.
const deadLettersStuckAfter = 5 * time.Second

// trend compares successive measurements of one share group.
type trend struct {
	last map[share.Partition]sample
	// backlogs counts the records that are available for delivery, in each partition where some have
	// been available since the previous measurement. An entry of 0 means that a backlog may have just
	// begun.
	backlogs map[share.Partition]int64
	// stuckDeadLetters counts the records that await dead-lettering in partitions where it makes no
	// progress.
	stuckDeadLetters int64
}

type sample struct {
	*Partition
	progressedAt time.Duration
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
			if !deadLettersProgressed(old.Partition, s.Partition) {
				s.progressedAt = old.progressedAt
			}
		}
		if now-s.progressedAt >= deadLettersStuckAfter {
			next.stuckDeadLetters += p.Dead
		}
		next.last[p.key] = s
	}
	return next
}

// nextOffset returns the first offset that has not been delivered to any member.
func (p *Partition) nextOffset() batch.Offset { return p.End - batch.Offset(p.Undelivered) }

func hasBacklog(old, p *Partition) bool {
	return p.Undelivered > 0 && p.nextOffset() < old.End ||
		p.Undelivered >= 0 && p.Ready > 0 && old.Ready > 0
}

// deadLettersProgressed reports whether dead-lettering has advanced or had no work to do.
func deadLettersProgressed(old, p *Partition) bool {
	return old.Dead == 0 || p.Dead < old.Dead || p.Start != old.Start ||
		p.Totals.DeadLettered != old.Totals.DeadLettered
}

// needVisits returns the partitions whose leaders have work to do even if no member fetches:
// writing dead letters, dropping deleted offsets, releasing the records of members that have left,
// or storing a first state. Without a state, jobs that retention deletes would not be counted, and
// a group that looks back would start afresh if its members left and joined again.
// checksLocks means that acquired records may belong to members that have left.
func needVisits(partitions []measurement, checksLocks bool) (keys []share.Partition) {
	for i := range partitions {
		p := &partitions[i]
		needsState := p.isUnfetched && p.looksBack && p.Lag >= 0
		if p.Dead > 0 || p.hasDeleted || p.Acquired > 0 && checksLocks || needsState {
			keys = append(keys, p.key)
		}
	}
	return keys
}
