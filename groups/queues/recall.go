package queues

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/idfilter"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file finds the cutoffs of the jobs that a partition has forgotten, once a reset or a later
// group needs them. See "Forgotten jobs" in timer/DESIGN.md.

const (
	// recallIDsMax is the number of jobs for one reading of the trails. It fills a filter.
	recallIDsMax = 16 << 20
	// recallSparseness enlarges the filter for fewer jobs, because a false positive costs a row.
	recallSparseness = 4
	// These are the sizes of a read from the partition log, and of a batch of cutoffs.
	recallReadBytes, recallCommandsMax = 256 << 10, 2048
	// recallTimeout bounds one request, and recallRetry is the pause after a failure.
	recallTimeout, recallRetry = 30 * time.Second, time.Second
	// recallPatience is how long a failing step is repeated. The recall keeps its turn meanwhile.
	recallPatience = 3 * recallTimeout
)

// trailRequest asks a partition's leader for a page of its trail. Without a query, the response has
// only the trail's end, as Next.
type trailRequest struct {
	Partition share.Partition   `json:"Partition"`
	Query     *timer.TrailQuery `json:"Query,omitempty"`
}

var trailCall = Call[trailRequest, timer.TrailPage]{Name: "trail of ended jobs"}

func (n *Node) handleTrail(
	ctx context.Context, _ string, q *trailRequest,
) (page timer.TrailPage, _ error) {
	p, err := n.Leading(q.Partition)
	if err != nil {
		return page, err
	}
	if q.Query != nil {
		return p.ReadTrail(ctx, *q.Query)
	}
	l := &leaderLog{n: n, p: p, epoch: p.LeaderEpoch()}
	page.Next, err = p.TrailEnd(ctx)
	if err != nil {
		return page, err
	}
	if c := l.Confirm(); c != nil { // A successor would have a longer trail.
		select {
		case <-c.Done():
		case <-ctx.Done():
			return page, ctx.Err()
		}
		if !c.IsConfirmed() {
			return page, fmt.Errorf("%w: %s", partition.ErrNotLeader, p.Name())
		}
	}
	return page, l.Check()
}

// recallAll starts the partitions' recalls. A group that still waits after a failure asks again.
func (k *keeper) recallAll(turns *recallTurns, parts []*partition.Partition) {
	for _, p := range parts {
		turns.start(p.Topic(), p.Index(), func() (pause time.Duration) {
			err := k.recall(p)
			if err == nil || !p.IsLeader() || k.tasks.Context().Err() != nil {
				return 0
			}
			k.n.o.Logger.Warn("a share group waits for older jobs, because a partition of their topic "+
				"cannot tell which were cancelled or replaced; will retry",
				zap.String("partition", p.Name()), zap.Error(err))
			return recallRetry
		})
	}
}

func (k *keeper) recall(p *partition.Partition) error {
	l, s := &leaderLog{n: k.n, p: p, epoch: p.LeaderEpoch()}, p.Schedule()
	wanted, err := s.BeginRecall()
	topic := k.n.o.Replicas.Image().Topic(p.Topic())
	if err != nil || topic == nil {
		return err
	}
	if err := p.CheckPartitionCount(len(topic.Partitions)); err != nil {
		return err
	}
	// Each operation after the ends of the trails must reach this partition.
	ctx, cancel := context.WithTimeout(k.tasks.Context(), recallTimeout)
	defer cancel()
	if err := p.ResetDirectories(ctx); err != nil {
		return err
	}
	r := recaller{
		log: l, clock: k.n.o.Replicas.Clock(), index: p.Index(), trails: KeysOf(topic), to: wanted.To,
	}
	for from := max(wanted.From, l.Start()); from < r.to; from = r.next {
		if err := r.readTrails(k.tasks.Context(), from); err != nil {
			return err
		}
	}
	s.FinishRecall(wanted, r.stored)
	return nil
}

// recallLog is the partition that recalls, in one leadership.
type recallLog interface {
	Check() error
	Start() batch.Offset
	Await(ctx context.Context, dst []byte, from batch.Offset, maxBytes int) ([]byte, error)
	askTrail(ctx context.Context, q *trailRequest) (timer.TrailPage, error)
	// knownCutoffs may miss a cutoff. storeCutoffs waits for the index.
	knownCutoffs(id []byte) entry.Cutoffs
	storeCutoffs(ctx context.Context, commands []staging.Command) error
}

func (l *leaderLog) askTrail(ctx context.Context, q *trailRequest) (timer.TrailPage, error) {
	return trailCall.AtLeader(ctx, l.n, q.Partition, q)
}

func (l *leaderLog) knownCutoffs(id []byte) entry.Cutoffs {
	c, _ := l.p.Schedule().Cutoffs(id) // A second cutoff does no harm.
	return c
}

func (l *leaderLog) storeCutoffs(ctx context.Context, commands []staging.Command) error {
	_, err := l.p.Command(ctx, commands)
	return err
}

// recaller is the state of one recall.
type recaller struct {
	log    recallLog
	clock  clock.Clock
	index  int32 // of the partition
	trails []share.Partition
	// ids has the IDs of some jobs, which end at the offset next. The last forgotten one is before to.
	ids      *idfilter.Filter
	jobs     int
	next, to batch.Offset
	stored   int // the cutoffs
	pages    int // that were read
	buffer   []byte
}

// trailCursor is a position in one partition's trail, with the mark that applies there.
type trailCursor struct {
	of share.Partition
	timer.TrailQuery
	mark staging.Mark
}

// readTrails stores the cutoffs of the jobs from an offset up to r.next. It reads all trails in the
// order of their marks, so that the filter never has a job that is newer than an operation. Every
// job would otherwise get a row from its own record.
func (r *recaller) readTrails(ctx context.Context, from batch.Offset) error {
	r.ids, r.jobs, r.next = idfilter.New(int64(r.to-from)*recallSparseness), 0, from
	cursors, err := r.openTrails(ctx)
	if err != nil {
		return err
	}
	for len(cursors) > 0 {
		c := slices.MinFunc(cursors,
			func(a, b *trailCursor) int { return cmp.Compare(a.mark.End, b.mark.End) })
		if err := r.retry(ctx, func() error { return r.readPage(ctx, c) }); err != nil {
			return err
		}
		cursors = slices.DeleteFunc(cursors, func(c *trailCursor) bool { return c.From >= c.To })
	}
	if r.jobs < recallIDsMax { // No operation has followed a mark beyond the jobs in the filter.
		r.next = r.to
	}
	return nil
}

// openTrails returns a cursor for each trail, up to its present end.
func (r *recaller) openTrails(ctx context.Context) (cursors []*trailCursor, _ error) {
	for _, key := range r.trails {
		var end timer.TrailPage
		err := r.retry(ctx, func() (err error) {
			end, err = r.ask(ctx, key, nil)
			return err
		})
		if err != nil {
			return nil, err
		}
		cursors = append(cursors,
			&trailCursor{of: key, To: end.Next, For: r.index})
	}
	return cursors, nil
}

// retry repeats a step that fails, because a new recall would begin at the first page. Before that
// page there is nothing to lose, so a topic with an offline partition gives way at once.
func (r *recaller) retry(ctx context.Context, step func() error) error {
	clk := r.clock
	for began := clk.Elapsed(); ; {
		err := step()
		if err == nil || r.pages == 0 || r.log.Check() != nil || clk.Elapsed()-began >= recallPatience {
			return err
		}
		if !task.Sleep(clk, recallRetry, ctx.Done()) {
			return err
		}
	}
}

func (r *recaller) ask(
	ctx context.Context, of share.Partition, q *timer.TrailQuery,
) (timer.TrailPage, error) {
	ctx, cancel := context.WithTimeout(ctx, recallTimeout)
	defer cancel()
	page, err := r.log.askTrail(ctx, &trailRequest{of, q})
	if err != nil {
		err = fmt.Errorf("partition %d: %w", of.Index, err)
	}
	return page, cmp.Or(r.log.Check(), err)
}

// readPage moves the cursor only if it succeeds.
func (r *recaller) readPage(ctx context.Context, c *trailCursor) error {
	if err := r.addJobs(ctx, min(c.mark.End, r.to)); err != nil {
		return err
	}
	c.SkipsIDs = r.jobs == 0 || c.mark.End == 0
	page, err := r.ask(ctx, c.of, &c.TrailQuery)
	if err == nil {
		err = cmp.Or(r.store(ctx, staging.OpCancelJobs, page.Cancelled, c.mark.Before),
			r.store(ctx, staging.OpReplaceJobs, page.Replaced, c.mark.Before))
	}
	if err != nil {
		return err
	}
	c.From = page.Next
	r.pages++
	if page.Mark != nil && page.Mark.Before.Compare(c.mark.Before) >= 0 {
		c.mark = *page.Mark
	}
	return nil
}

// addJobs adds the IDs of the jobs up to an offset to the filter, unless that is full.
func (r *recaller) addJobs(ctx context.Context, end batch.Offset) (err error) {
	add := func(b batch.Batch, at batch.Offset, record batch.Record) {
		if id := deadletter.OptionsOf(b, record).Name; len(id) > 0 && at >= r.next && at < end {
			r.ids.AddHash(idfilter.HashBytes(id))
			r.jobs++
		}
	}
	for r.next < end && r.jobs < recallIDsMax {
		r.buffer, err = r.log.Await(ctx, r.buffer[:0], r.next, recallReadBytes)
		if start := r.log.Start(); err != nil && start > r.next { // Retention has passed the offset.
			r.next = start
			continue
		} else if err != nil {
			return err
		}
		reached := end // Compaction may have removed the rest.
		for b := range dispatch.Batches(r.buffer) {
			if reached = min(b.LastOffset()+1, end); !b.IsDelivery() && !b.HasJobOptions() {
				continue
			}
			err = dispatch.EachRecord(b, func(at batch.Offset, rec batch.Record) { add(b, at, rec) })
			if err != nil {
				return err
			}
		}
		r.next = reached
	}
	return nil
}

// store raises one kind of cutoff of the IDs that may have a job, and waits for the index.
func (r *recaller) store(
	ctx context.Context, op staging.Op, ids [][]byte, before entry.Position,
) error {
	var commands []staging.Command
	isDone := map[string]bool{}
	for _, id := range ids {
		name := batch.WithoutQuotes(id)
		if len(id) > staging.CommandIDMax || !r.ids.HasHash(idfilter.HashBytes(name)) ||
			isDone[string(id)] {
			continue
		}
		isDone[string(id)] = true
		c := r.log.knownCutoffs(name)
		if op == staging.OpReplaceJobs {
			c.Cancelled = entry.Later(c.Cancelled, c.Replaced)
		}
		if c.Cancelled.Compare(before) < 0 {
			commands = append(commands, staging.Command{Op: op, ID: id, Key: entry.Key{Position: before}})
		}
	}
	for some := range slices.Chunk(commands, recallCommandsMax) {
		if err := r.log.storeCutoffs(ctx, some); err != nil {
			return err
		}
	}
	r.stored += len(commands)
	return nil
}
