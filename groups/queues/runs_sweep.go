package queues

import (
	"context"
	"math/bits"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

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
	// fullSweepEvery is how many sweeps pass between two that begin at the earliest time. Only a clock
	// that has gone back can leave a run for them.
	fullSweepEvery = 360
)

// sweeper forgets the expired runs of the partitions that this node leads, and gives a new turn to
// each open run whose job is gone, as after a purge or a reset of its group.
type sweeper struct {
	n *Node
	// notes belongs to the sweeper's goroutine.
	notes map[sweptPartition]sweepNote
	stats atomic.Pointer[map[string]RunStats]
}

// sweepNote is what a partition's sweep leaves for the next one.
type sweepNote struct {
	delivered partition.Delivered
	// No run is left with a time before cleared. The index is slow to pass over their deleted keys.
	cleared          run.UnixMs
	counts           run.Counts
	blocked          []run.Head
	sweeps, failures uint // the latter in a row
}

type sweptPartition struct {
	p     *partition.Partition
	epoch batch.LeaderEpoch
}

// RunStats describes the partitions of a workflow queue that this node leads.
type RunStats struct {
	Counts run.Counts
	// Blocked has the results of run.Blocked.
	Blocked []run.Head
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
	notes, stats := map[sweptPartition]sweepNote{}, map[string]RunStats{}
	for t := range s.n.o.Replicas.Image().EachTopic() {
		for i := 0; i < len(t.Partitions) && t.Config.HoldsRuns; i++ {
			home := KeyOf(t, int32(i))
			p, err := s.n.Leading(home)
			if err != nil || p.Schedule() == nil {
				continue
			}
			key, sum, runs := sweptPartition{p, p.LeaderEpoch()}, stats[t.Name], p.Runs()
			note := s.notes[key]
			note.report(p.Logger(), s.sweep(p, home, &note))
			notes[key] = note
			runs.Age()
			sum.Counts.Add(note.counts)
			sum.Blocked = append(sum.Blocked, note.blocked...)
			sum.Turns += runs.Turns.Load()
			sum.LostCommits += runs.LostCommits.Load()
			sum.Repairs += runs.Repairs.Load()
			sum.LateSignals += runs.LateSignals.Load()
			stats[t.Name] = sum
		}
	}
	s.notes = notes
	s.stats.Store(&stats)
	return runSweepInterval
}

// report logs ever more rarely while the sweeps fail. A single failure is usual at a failover.
func (note *sweepNote) report(logger *zap.Logger, err error) {
	if err == nil {
		note.failures = 0
		return
	}
	note.failures++
	if note.failures > 1 && bits.OnesCount(note.failures) == 1 {
		logger.Warn("the sweep of runs keeps failing, so expired runs stay on the disk, and runs "+
			"that have lost their jobs wait; see chronos doctor",
			zap.Uint("sweeps", note.failures), zap.Error(err))
	}
}

// sweep keeps the earlier note of deliveries until the group has finished the jobs below its end. A
// failure only leaves work for the next sweep.
func (s *sweeper) sweep(p *partition.Partition, home share.Partition, note *sweepNote) error {
	ctx, cancel := context.WithTimeout(s.n.keeper.tasks.Context(), runSweepWaitMax)
	defer cancel()
	note.sweeps++
	if note.sweeps%fullSweepEvery == 0 {
		note.cleared = 0
	}
	for range runSweepRoundsMax {
		found, err := p.Runs().Survey(ctx, note.cleared, note.delivered.Before)
		if err != nil {
			return err
		}
		note.counts, note.blocked = found.Counts, found.Blocked
		requests, next := found.Expired, found.Delivered
		// A refused repair would keep the expired runs on a full disk.
		mayRepair := len(found.Overdue) > 0 && !p.Runs().StandStill()
		if mayRepair && s.hasFinished(ctx, p, home, note.delivered.End) {
			requests = append(requests, found.Overdue...)
		} else if len(found.Overdue) > 0 {
			next = note.delivered
		}
		if len(requests) == 0 {
			if len(found.Overdue) == 0 {
				note.cleared = min(note.delivered.Before, found.Delivered.Before)
			}
			note.delivered = next
			return nil
		}
		if _, err := p.Runs().Do(ctx, requests); err != nil {
			return err
		}
	}
	return nil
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
