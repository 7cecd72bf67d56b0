package httpapi

import (
	"context"
	"strconv"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/record"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer"
)

// This file warns of a record that was stored or moved while an earlier job with its schedule ID
// waits in a queue. record.Postponement has the rule.

const (
	// A count asks the coordinators and the leaders, so a broker makes at most postponeCountsMax in a
	// second, and postponeIDsMax for one request, which waits for postponeWaitMax at most. Other
	// records get no warning.
	postponeCountsMax, postponeIDsMax = 20, 4
	postponeWaitMax                   = time.Second
)

// countBudget enforces postponeCountsMax.
type countBudget struct {
	mu     lockorder.Mutex[lockorder.Leaf]
	second timer.UnixMs
	used   int
}

func (b *countBudget) take(now timer.UnixMs) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if second := now / 1000; second != b.second {
		b.second, b.used = second, 0
	}
	b.used++
	return b.used <= postponeCountsMax
}

// Waiting returns the jobs that are neither running nor dead.
func (j *CancelledJobs) Waiting() record.Waiting {
	w := record.Waiting{Jobs: j.Dropped - j.Dead}
	for _, q := range j.Queues {
		if q.Ready+q.Retrying+q.Blocked > 0 && q.Group != nil {
			w.Queues = append(w.Queues, strconv.Quote(*q.Group))
		}
	}
	return w
}

// postponeWarnings ignores errors, because the records are stored in any case.
func (c *call) postponeWarnings(topic string, all []record.Postponement) (warnings []string) {
	if len(all) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.ctx, postponeWaitMax)
	defer cancel()
	for _, p := range all[:min(len(all), postponeIDsMax)] {
		if ctx.Err() != nil || !c.api.postponeCounts.take(c.now()) {
			break
		}
		jobs, _ := c.countCancellable(ctx, &pending.Filter{Topic: topic, Partition: -1, ID: string(p.ID)})
		if warning := p.Warning(jobs.Waiting(), c.now()); warning != "" {
			warnings = append(warnings, warning)
		}
	}
	return warnings
}

// movedWarnings returns the warnings for records of one topic that were moved to due. A move of
// many records is no attempt to postpone a job.
func (c *call) movedWarnings(due timer.UnixMs, moved ...pending.Record) []string {
	if len(moved) == 0 || len(moved) > postponeIDsMax {
		return nil
	}
	var later []record.Postponement
	for i := range moved {
		p := record.Postponement{ID: []byte(moved[i].ID), Recurs: moved[i].Recurs(), Due: due}
		if due > moved[i].Due && p.NeedsCount(record.Topic{}, c.now()) {
			later = append(later, p)
		}
	}
	return c.postponeWarnings(moved[0].Topic, later)
}
