package pending

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dues"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file counts and skips the overdue records of an unfinished restore. A record is overdue if
// it came from the backup and is due at or before a time that the caller chooses. A pass visits all
// partitions once. It consists of rounds, each of which is short enough for one call to a leader.

const (
	// roundPartitionsMax bounds the partitions that one node reads in a round.
	roundPartitionsMax = 512
	// countEntriesMax and skipEntriesMax bound the index entries that one node reads in a round.
	countEntriesMax, skipEntriesMax = 1 << 20, 1 << 15
	// skipBatchMax bounds the commands of one batch.
	skipBatchMax = 4096
	// skipPassesMax bounds the passes of a skip. The second pass usually finds nothing.
	skipPassesMax = 8
)

// Overdue counts the overdue records of a topic.
type Overdue struct {
	Topic     string `json:"Topic"`
	OneOff    int64  `json:"OneOff"`
	Recurring int64  `json:"Recurring"`
}

// OverdueRecords counts and skips the overdue records of a single node or of a cluster. Its methods
// fail if a partition is unavailable.
type OverdueRecords struct {
	c     *Operations
	topic string
}

// Overdue returns the overdue records of the restore of one topic. An empty name stands for the
// restore of the whole server.
func (c *Operations) Overdue(topic string) OverdueRecords { return OverdueRecords{c, topic} }

var overdueOp = fanOut[overdueRequest, overdueRound]{
	"overdue after restore",
	func(ctx context.Context, n *leaderView, q overdueRequest) (overdueRound, error) {
		return q.run(ctx, n, n.atOnce)
	},
}

// Count returns the exact numbers of records that are overdue as of a time, sorted by topic.
func (o OverdueRecords) Count(ctx context.Context, asOf timer.UnixMs) ([]Overdue, error) {
	totals := overdueTotals{}
	_, err := o.pass(ctx, overdueRequest{AsOf: asOf}, totals)
	return totals.sorted(), err
}

// Skip cancels the one-off records that are overdue as of a time. It moves each recurring one to
// its first run after that time, or cancels it if it has none. If Skip succeeds, no overdue record
// is left, unless the restore was finished meanwhile. It is safe to repeat after any error.
//
// It returns the records that it has skipped, also with an error. The numbers can be too low after
// an error or a change of leaders.
func (o OverdueRecords) Skip(ctx context.Context, asOf timer.UnixMs) ([]Overdue, error) {
	totals := overdueTotals{}
	// A command misses a record that is moved concurrently, so only an empty pass proves success.
	for range skipPassesMax {
		found, err := o.pass(ctx, overdueRequest{AsOf: asOf, Skip: true}, totals)
		if err != nil || !found {
			return totals.sorted(), err
		}
	}
	return totals.sorted(), fmt.Errorf("%w: other requests keep changing the overdue records; "+
		"repeat the request", ErrUnavailable)
}

// pass adds to totals, and reports whether it has found an overdue record. Every round advances in
// some partition, so the size of the indexes bounds the loop.
func (o OverdueRecords) pass(
	ctx context.Context, q overdueRequest, totals overdueTotals,
) (found bool, _ error) {
	q.Topic, q.From = o.topic, map[metadata.PartitionNumber]entry.Key{}
	for more := true; more; {
		rounds, _, err := overdueOp.gather(ctx, o.c, scope{Topic: o.topic, Partition: -1}, q)
		more, q.From = false, maps.Clone(q.From) // An abandoned call may still read the old map.
		for _, r := range rounds {
			more = more || r.HasMore
			for _, p := range r.Partitions {
				totals.add(p.Overdue)
				q.From[p.Number], found = p.Next, found || p.HasFound
				more = more || p.Next != entry.MaxKey
			}
		}
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return found, err
		}
	}
	return found, nil
}

type overdueTotals map[string]Overdue

func (t overdueTotals) add(o Overdue) {
	if sum := t[o.Topic]; o.OneOff+o.Recurring > 0 {
		t[o.Topic] = Overdue{o.Topic, sum.OneOff + o.OneOff, sum.Recurring + o.Recurring}
	}
}

func (t overdueTotals) sorted() []Overdue {
	return slices.SortedFunc(maps.Values(t), func(a, b Overdue) int {
		return cmp.Compare(a.Topic, b.Topic)
	})
}

// overdueRequest asks a node for one round.
type overdueRequest struct {
	AsOf timer.UnixMs `json:"AsOf"`
	Skip bool         `json:"Skip"`
	// Topic selects the restore of one topic.
	Topic string `json:"Topic,omitempty"`
	// From has the key at which each partition continues, or entry.MaxKey if it is done. The other
	// partitions have not begun.
	From map[metadata.PartitionNumber]entry.Key `json:"From"`
}

// overdueRound is one node's result of a round.
type overdueRound struct {
	Partitions []partitionOverdue `json:"Partitions"`
	HasMore    bool               `json:"HasMore"` // some partitions did not fit into the round
}

// partitionOverdue has the records that a round has counted or skipped in one partition.
type partitionOverdue struct {
	Overdue
	Number   metadata.PartitionNumber `json:"Number"`
	Next     entry.Key                `json:"Next"`
	HasFound bool                     `json:"HasFound"`
}

func (p *partitionOverdue) count(e entry.Entry) {
	if e.Flags.Has(entry.Recurs) {
		p.Recurring++
	} else {
		p.OneOff++
	}
}

// run runs one round on the partitions that n leads.
func (q *overdueRequest) run(ctx context.Context, n Node, atOnce int) (r overdueRound, _ error) {
	restore, topics := q.restore(n.Image())
	if restore == nil {
		return r, nil
	}
	parts, err := q.unfinished(ctx, n, restore, topics)
	if err != nil {
		return r, err
	}
	r.HasMore = len(parts) > roundPartitionsMax
	if r.HasMore {
		parts = parts[:roundPartitionsMax]
	}
	r.Partitions = make([]partitionOverdue, len(parts))
	err = inParallel(len(parts), atOnce, func(i int) error {
		part, result := parts[i], &r.Partitions[i]
		result.Topic, result.Number = part.Topic(), part.Number()
		if !q.Skip {
			return q.scan(part, restore.Epoch, countEntriesMax/len(parts), result, result.count)
		}
		var entries []entry.Entry
		err := q.scan(part, restore.Epoch, skipEntriesMax/len(parts), result, func(e entry.Entry) {
			entries = append(entries, e)
		})
		for chunk := range slices.Chunk(entries, skipBatchMax) {
			if err == nil {
				err = q.skip(ctx, part, chunk, result)
			}
		}
		return err
	})
	return r, err
}

// restore returns the unfinished restore that the request is about, or nil, and its topics.
func (q *overdueRequest) restore(image *metadata.Image) (*metadata.Restore, []*metadata.Topic) {
	if q.Topic == "" {
		return image.Restore(), image.Topics()
	}
	t := image.Topic(q.Topic)
	if t == nil || t.Restore == nil {
		return nil, nil
	}
	// A partition that was added later has no restored record, but has lower epochs.
	return &metadata.Restore{Epoch: t.Restore.Epoch, NextPartition: t.Restore.NextPartition},
		[]*metadata.Topic{t}
}

// unfinished returns the restored partitions in which the pass may find more overdue records.
func (q *overdueRequest) unfinished(
	ctx context.Context, n Node, restore *metadata.Restore, topics []*metadata.Topic,
) (parts []*partition.Partition, _ error) {
	strict := Filter{ForCommand: true}
	ctx, cancel := strict.withTimeout(ctx)
	defer cancel()
	for _, t := range topics {
		for i := range t.Partitions {
			if t.Partitions[i].Number >= restore.NextPartition {
				continue
			}
			part, err := n.Partition(t.ID, int32(i))
			switch {
			case errors.Is(err, partition.ErrNotLeader): // Another broker responds for it.
				continue
			case err != nil:
				return nil, err
			case part.Schedule() == nil, q.From[part.Number()] == entry.MaxKey:
				continue
			case part.Config().HoldsRuns: // A run cannot skip a turn.
				continue
			}
			if _, err := strict.updateIndex(ctx, part); err != nil {
				return nil, err
			}
			// The records of a paused topic were held back on purpose, and stay so after the restore.
			if !part.IsPaused() && part.Schedule().Summary().Next(dues.Earliest, false) <= q.AsOf {
				parts = append(parts, part)
			}
		}
	}
	return parts, nil
}

// scan reads up to limit index entries, and visits the overdue ones. epoch is Restore.Epoch.
func (q *overdueRequest) scan(
	part *partition.Partition, epoch batch.LeaderEpoch, limit int, result *partitionOverdue,
	visit func(entry.Entry),
) error {
	from, ok := q.From[part.Number()]
	if !ok {
		from = entry.FirstKeyAt(part.Schedule().Summary().Next(dues.Earliest, false))
	}
	result.Next = entry.MaxKey
	err := part.Schedule().ScanPending(from, math.MaxInt, func(e entry.Entry) bool {
		limit--
		switch {
		case e.Due > q.AsOf:
			return false
		case limit < 0:
			result.Next = e.Key
			return false
		case e.Flags.Has(entry.Paused): // It skips its runs by itself.
		case e.Epoch < epoch:
			result.HasFound = true
			visit(e)
		}
		return true
	})
	if err != nil {
		return part.ScheduleError(err)
	}
	return nil
}

// skip appends one batch of commands for the entries, and waits until it is in effect.
func (q *overdueRequest) skip(
	ctx context.Context, part *partition.Partition, entries []entry.Entry, result *partitionOverdue,
) error {
	var commands []staging.Command
	var awaited []entry.Entry // the entries whose commands have an outcome
	for _, e := range entries {
		r := Record{Position: e.Position, Due: e.Due}
		if e.Flags.Has(entry.HasID | entry.Recurs) {
			var err error
			if r, _, err = read(part, e); errors.Is(err, errNoLongerPending) {
				continue
			} else if err != nil {
				return err
			}
		}
		c := skipCommand(&r, e.Flags.Has(entry.Committed), q.AsOf)
		if commands = append(commands, c); c.Op.IsOperatorOp() {
			awaited = append(awaited, e)
		}
	}
	if len(commands) == 0 {
		return nil
	}
	outcomes, err := part.SkipRuns(ctx, commands)
	for i, outcome := range outcomes {
		if outcome == timer.OutcomeDone {
			result.count(awaited[i])
		}
	}
	return err
}

// skipCommand returns the command that skips an overdue record. Like the runs that an outage skips,
// a skipped run does not count as one of a recurring record's deliveries.
//
// isDelivered means that the backup has the delivery of the record's current run, but not the time
// of the next one. A move would be undone when the schedule sets that time, so the command sets it.
func skipCommand(r *Record, isDelivered bool, asOf timer.UnixMs) staging.Command {
	c := staging.Command{
		Op: staging.OpCancel, Key: entry.Key{Due: r.Due, Position: r.Position}, ID: []byte(r.ID),
	}
	if !r.Recurs() {
		return c
	}
	run, goOn, end := r.Position.Occurrence, staging.OpMove, staging.OpCancel
	if isDelivered {
		run, goOn, end = run+1, staging.OpNext, staging.OpEnd
	}
	due, ok, err := r.rule().Next(run, cmp.Or(r.Scheduled, r.Due), asOf)
	// A schedule also ends the recurrence after an error.
	c.Op = end
	if err == nil && ok {
		c.Op, c.Due = goOn, due
	}
	return c
}
