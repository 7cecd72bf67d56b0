package queues

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer/run"
)

const (
	// runSweepInterval is the pause between two sweeps. runSweepWaitMax limits a partition's sweep.
	runSweepInterval, runSweepWaitMax = 10 * time.Second, 5 * time.Second
	// runSweepRoundsMax bounds the batches of one sweep of a partition.
	runSweepRoundsMax = 200
)

// sweeper forgets the expired runs of the partitions that this node leads, and gives a new turn to
// each open run whose job is gone, as after a purge or a reset of its group.
type sweeper struct {
	n *Node
	// delivered belongs to the sweeper's goroutine. It has a note of an earlier sweep.
	delivered map[sweptPartition]partition.Delivered
	stats     atomic.Pointer[map[string]RunStats]
}

type sweptPartition struct {
	p     *partition.Partition
	epoch batch.LeaderEpoch
}

// RunStats describes the partitions of a workflow queue that this node leads.
type RunStats struct {
	Counts run.Counts
	// See partition.Runs.
	Turns, LostCommits, Repairs, LateSignals int64
}

// RunStats returns the results of the last sweep by queue. The caller must not change them.
func (n *Node) RunStats() map[string]RunStats { return *n.sweeper.stats.Load() }

func startSweeper(n *Node) *sweeper {
	s := &sweeper{n: n}
	s.stats.Store(&map[string]RunStats{})
	n.keeper.tasks.Loop(n.o.Replicas.Clock(), runSweepInterval, nil, s.sweepAll)
	return s
}

func (s *sweeper) sweepAll() (pause time.Duration) {
	delivered, stats := map[sweptPartition]partition.Delivered{}, map[string]RunStats{}
	for t := range s.n.o.Replicas.Image().EachTopic() {
		for i := 0; i < len(t.Partitions) && t.Config.HoldsRuns; i++ {
			home := KeyOf(t, int32(i))
			p, err := s.n.Leading(home)
			if err != nil || p.Schedule() == nil {
				continue
			}
			key, sum, runs := sweptPartition{p, p.LeaderEpoch()}, stats[t.Name], p.Runs()
			var counts run.Counts
			delivered[key], counts = s.sweep(p, home, s.delivered[key])
			sum.Counts.Add(counts)
			sum.Turns += runs.Turns.Load()
			sum.LostCommits += runs.LostCommits.Load()
			sum.Repairs += runs.Repairs.Load()
			sum.LateSignals += runs.LateSignals.Load()
			stats[t.Name] = sum
		}
	}
	s.delivered = delivered
	s.stats.Store(&stats)
	return runSweepInterval
}

// sweep returns the note for the next sweep. It keeps the earlier one until the group has finished
// the jobs below its end. A failure only leaves work for that sweep.
func (s *sweeper) sweep(
	p *partition.Partition, home share.Partition, earlier partition.Delivered,
) (_ partition.Delivered, counts run.Counts) {
	ctx, cancel := context.WithTimeout(s.n.keeper.tasks.Context(), runSweepWaitMax)
	defer cancel()
	for range runSweepRoundsMax {
		found, err := p.Runs().Survey(ctx, earlier.Before)
		if err != nil {
			break
		}
		counts = found.Counts
		requests, next := found.Expired, found.Delivered
		if len(found.Overdue) > 0 && s.hasFinished(ctx, p, home, earlier.End) {
			requests = append(requests, found.Overdue...)
		} else if len(found.Overdue) > 0 {
			next = earlier
		}
		if len(requests) == 0 {
			return next, counts
		}
		if _, err := p.Runs().Do(ctx, requests); err != nil {
			break
		}
	}
	return earlier, counts
}

// hasFinished reports whether the queue's group reads the partition, and needs no job below end.
func (s *sweeper) hasFinished(
	ctx context.Context, p *partition.Partition, home share.Partition, end batch.Offset,
) bool {
	all, err := s.n.collectHolds(ctx,
		holdsRequest{Partitions: []share.Partition{home}, Group: p.Topic()})
	h, isHeld := all[home]
	return err == nil && isHeld && max(h.From, p.LogStart()) >= end
}
