package pending

import (
	"context"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dues"
)

const (
	// ScanMax bounds the index entries that one histogram or timeline counts exactly.
	ScanMax = 1_000_000
	// crowdedScanMax replaces ScanMax in a timeline of more records than that. Such a server has many
	// partitions to seek in, too.
	crowdedScanMax = 300_000
	// smallPartitionMax is the number of records up to which a timeline always counts a partition
	// exactly. A sample may have none of so few.
	smallPartitionMax = 256
	// summaryTimeout bounds the time that one request spends on summaries that a crash has lost. The
	// next request continues the work.
	summaryTimeout = 5 * time.Second
)

// countPlan says which records of each schedule are counted, and which are estimated.
type countPlan struct {
	query dues.Query
	// scannedMax, unless it is 0, is the size of the largest schedule whose index is read.
	scannedMax int64
}

func (p *countPlan) count(s *timer.Schedule, t *dues.Tally) error {
	q := p.query
	if p.scannedMax > 0 && s.Pending() > p.scannedMax {
		q.Limit = 0
	}
	return s.Tally(&q, t)
}

func schedulesOf(parts []*partition.Partition) []*timer.Schedule {
	schedules := make([]*timer.Schedule, len(parts))
	for i, part := range parts {
		schedules[i] = part.Schedule()
	}
	return schedules
}

func completeSummaries(ctx context.Context, schedules []*timer.Schedule) {
	ctx, cancel := context.WithTimeout(ctx, summaryTimeout)
	defer cancel()
	for _, s := range schedules {
		_ = s.Summary().Complete(ctx) // A failed index also fails the query that follows.
	}
}

// load is the estimated work of a count.
type load struct {
	pending, before, within int64   // all records, those before the edges, and those between them
	sizes                   []int64 // within, by schedule
}

func loadOf(ctx context.Context, schedules []*timer.Schedule, from, to timer.UnixMs) load {
	completeSummaries(ctx, schedules)
	l := load{sizes: make([]int64, len(schedules))}
	for i, s := range schedules {
		before, within := s.Summary().Estimate(from, to)
		l.pending, l.before, l.within = l.pending+s.Pending(), l.before+before, l.within+within
		l.sizes[i] = within
	}
	return l
}

// share returns the greatest limit for each schedule that keeps the sum within a budget.
func (l *load) share(budget int64) int {
	sizes := slices.Sorted(slices.Values(l.sizes))
	for i, size := range sizes {
		if share := budget / int64(len(sizes)-i); size > share {
			return int(share)
		}
		budget -= size
	}
	return ScanMax
}

// planEarliest plans to count the earliest records of each schedule, about scans in all.
func planEarliest(
	ctx context.Context, schedules []*timer.Schedule, edges []timer.UnixMs, scans int,
) countPlan {
	l := loadOf(ctx, schedules, dues.Earliest, edges[len(edges)-1])
	p := countPlan{query: dues.Query{Edges: edges, From: dues.Earliest, Limit: 2 * scans}}
	if min(l.pending, l.within) > int64(scans) {
		p.query.Limit = l.share(int64(scans))
	}
	return p
}

// planRange plans to count the records between the edges. If they are too many, it counts only the
// small schedules.
func planRange(ctx context.Context, schedules []*timer.Schedule, edges []timer.UnixMs) countPlan {
	l := loadOf(ctx, schedules, edges[0], edges[len(edges)-1])
	p := countPlan{query: dues.Query{Edges: edges, From: dues.Earliest, Limit: 2 * ScanMax}}
	if l.pending <= ScanMax || l.before+l.within <= crowdedScanMax {
		return p
	}
	if l.before > 0 {
		p.query.From = edges[0]
	}
	if l.within <= crowdedScanMax {
		return p
	}
	// The choice depends on the exact sizes. Choosing by the sample would estimate just those
	// schedules in which the sample is too large.
	for i, s := range schedules {
		l.sizes[i] = s.Pending()
	}
	p.query.From = dues.Earliest
	p.scannedMax = max(int64(l.share(crowdedScanMax/4)), smallPartitionMax)
	return p
}
