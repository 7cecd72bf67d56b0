package queues

import (
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// stalledAfter is how long a group's workers may leave its ready jobs alone. It is longer than a
// leader change or a member's session timeout.
const stalledAfter = time.Minute

// activity is what one round of the monitor sees of a group's work.
type activity struct {
	workers  int
	ready    int64 // in the topics that the workers read
	finished int64 // changes whenever a job finishes
	running  map[attempt]bool
	isPaused bool
	// gap is the longest time between two starts that a rate limit can cause.
	gap time.Duration
}

// attempt identifies one delivery of a job.
type attempt struct {
	partition share.Partition
	offset    batch.Offset
	count     int16
}

func activityOf(
	g *groups.ShareOverview, httpWorkers int, c *metadata.QueueConfig, partitions []measurement,
) activity {
	a := activity{workers: g.Members + httpWorkers, isPaused: c.IsPaused}
	for _, rate := range []float64{c.Rate, c.KeyRate} {
		if rate > 0 {
			a.gap = max(a.gap, time.Duration(min(1/rate, 1e9)*float64(time.Second)))
		}
	}
	for i := range partitions {
		p := &partitions[i]
		a.finished += p.Totals.Accepted
		if !g.IsBraking { // The few jobs that a brake gives up must not hide a long outage.
			a.finished += p.Totals.DeadLettered + p.Totals.Dropped
		}
		// A partition without a leader has a condition of its own.
		if p.Undelivered >= 0 && (httpWorkers > 0 || slices.Contains(g.Subscribed, p.Topic)) {
			a.ready += p.Ready + p.Undelivered
			if g.IsBraking {
				a.ready += p.Waiting + p.Acquired // The brake puts each job off as soon as it is ready.
			}
		}
	}
	if a.ready == 0 || g.IsBraking {
		return a
	}
	a.running = map[attempt]bool{}
	for _, p := range g.Partitions {
		for _, span := range p.State.Acquired() {
			// A span can shrink at either end, but only when one of its attempts ends.
			a.running[attempt{p.Partition, span.First, span.Count}] = true
		}
	}
	return a
}

// stall measures how long a group has had workers and ready jobs, without finishing or working on
// any job. A job counts as work if it stays locked from one round to the next, so long jobs and a
// full concurrency limit are no stall, but a stream of attempts that fail at once is.
type stall struct {
	last activity
	at   time.Duration
	// idle adds up the rounds without work since the last progress, and busy the latest rounds with
	// work.
	idle, busy time.Duration
}

// next returns the stall after another round.
func (s stall) next(a activity, now time.Duration) stall {
	next, couldWork := stall{last: a, at: now}, func(a activity) bool {
		return a.workers > 0 && a.ready > 0 && !a.isPaused
	}
	if !couldWork(a) || !couldWork(s.last) || a.finished != s.last.finished {
		return next
	}
	next.idle = s.idle + now - s.at
	for one := range a.running {
		if s.last.running[one] {
			next.idle, next.busy = s.idle, s.busy+now-s.at
			break
		}
	}
	if next.busy >= stalledAfter { // The workers have recovered, and their jobs are long.
		next.idle = 0
	}
	return next
}

func (s stall) isStalled() bool { return s.idle >= stalledAfter+2*s.last.gap }

func (s stall) text(group string) string {
	return fmt.Sprintf("%s has finished no job for %v (ready jobs: %d; workers: %d)",
		groupText(group), s.idle.Truncate(time.Second), s.last.ready, s.last.workers)
}
