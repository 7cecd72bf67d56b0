package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file counts the unfinished jobs of all share groups in a topic by schedule ID, and drops
// those that the partitions' cutoffs have made void. A sweep does either. It asks the coordinators
// which groups read the topic's partitions, and then calls the leaders.

const (
	// sweepCallsMax limits the calls that one step of a sweep runs at once.
	sweepCallsMax = 64
	// A failed sweep is repeated for sweepRetriesFor, which covers most elections.
	sweepRetriesFor, sweepRetryInterval = 3 * time.Second, 100 * time.Millisecond
	// confirmWaitMax limits the wait for replicas to confirm their leader.
	confirmWaitMax = 2 * time.Second
)

var (
	busyCall   = Call[busyRequest, []busyPartition]{Name: "unfinished jobs of shares"}
	cancelCall = Call[cancelRequest, []jobCounts]{Name: "cancel jobs"}
)

// JobCancellation selects the jobs of CancelJobs.
type JobCancellation struct {
	Topic     string
	Partition int32 // -1 for all
	ID        []byte
	IsPrefix  bool // ID is the beginning of the IDs
	// Tidies drops the jobs that a stored cancellation has made void, instead of counting any.
	Tidies bool
}

// GroupCancelled is the result of a cancellation in one group.
type GroupCancelled struct {
	Group string
	dispatch.Cancelled
	// MayHaveDead means that the dead letters have to be searched too. Package jobs counts them.
	MayHaveDead bool
	Dead        int
}

// MissedText describes why a search is incomplete. It hides the text of an unexpected cause, which
// may contain file paths.
func MissedText(cause error) string {
	if IsTransient(cause) {
		return cause.Error()
	}
	return "a group coordinator or a partition leader has failed or has not responded in time"
}

// CancelJobs supports a cancellation, which the topic's partitions store. It counts the jobs that
// one would reach in any share group, or tidies them afterwards. It fails unless it has reached all
// groups and partitions, and is safe to repeat. The result is sorted by group.
func (n *Node) CancelJobs(ctx context.Context, c JobCancellation) ([]GroupCancelled, error) {
	clock := n.o.Replicas.Clock()
	for end := clock.Elapsed() + sweepRetriesFor; ; {
		found, err := n.sweep(ctx, c)
		if err == nil || clock.Elapsed() >= end || !task.Sleep(clock, sweepRetryInterval, ctx.Done()) {
			return found, err
		}
	}
}

// sweep is one attempt of CancelJobs. Only tidying has a result after an error.
func (n *Node) sweep(ctx context.Context, c JobCancellation) (found []GroupCancelled, _ error) {
	busy, missed := n.findAllBusy(ctx, c.Topic, c.Partition)
	// A claim would store the start offset. The monitor does that soon if there is a backlog.
	busy = slices.DeleteFunc(busy, func(p busyPartition) bool { return !c.Tidies && p.IsUnfetched })
	sums, err := n.cancelAtLeaders(ctx, busy, cancelRequest{
		Cancellations: []cancellation{{ID: c.ID}}, IsDryRun: !c.Tidies,
		IsTidying: c.Tidies, IsPrefix: c.IsPrefix,
	})
	if err = cmp.Or(missed, err); err != nil && !c.Tidies {
		return nil, err
	}
	for _, group := range slices.Sorted(maps.Keys(sums)) {
		found = append(found, GroupCancelled{group, sums[group].Cancelled, sums[group].MayHaveDead, 0})
	}
	return found, err
}

// InParallel calls f for each item, and returns the results and the first error.
func InParallel[T, R any](items []T, f func(T) (R, error)) ([]R, error) {
	var calls errgroup.Group
	calls.SetLimit(sweepCallsMax)
	results := make([]R, len(items))
	for i, item := range items {
		// calls.Wait below waits for this goroutine.
		calls.Go(func() (err error) {
			results[i], err = f(item)
			return err
		})
	}
	return results, calls.Wait()
}

// busyRequest asks in which partitions of a topic the groups of some shards
// may have unfinished jobs.
type busyRequest struct {
	Shards []share.Partition `json:"Shards"`
	Topic  share.Partition   `json:"Topic"` // Index is -1 for all partitions
}

type busyPartition struct {
	Group     []byte          `json:"Group"`
	Partition share.Partition `json:"Partition"`
	// IdleTo, if set, means that the group has no unfinished job unless the log ends after it.
	IdleTo *batch.Offset `json:"IdleTo,omitempty"`
	// IsUnfetched means that the group has no start offset in the partition yet.
	IsUnfetched bool `json:"IsUnfetched,omitempty"`
}

// findAllBusy asks all coordinator shards. It returns the responses that it has got, also after an
// error.
func (n *Node) findAllBusy(
	ctx context.Context, name string, index int32,
) (found []busyPartition, err error) {
	image := n.o.Replicas.Image()
	topic, offsets := image.Topic(name), image.Topic(n.o.OffsetsTopic)
	if topic == nil || offsets == nil {
		return nil, nil
	}
	requests := map[int32]busyRequest{}
	for leader, led := range n.ByLeader(KeysOf(offsets)) {
		requests[leader] = busyRequest{led, KeyOf(topic, index)}
	}
	ctx, cancel := context.WithTimeout(ctx, sweepRetriesFor)
	defer cancel()
	for _, r := range busyCall.Each(n, requests).Wait(ctx) {
		found, err = append(found, r.Response...), cmp.Or(err, r.Err)
	}
	return found, err
}

func (n *Node) handleBusy(ctx context.Context, _ string, q *busyRequest) ([]busyPartition, error) {
	found, err := InParallel(q.Shards, func(shard share.Partition) (busy []busyPartition, _ error) {
		overviews, err := n.o.Groups.ConfirmedShareOverviews(ctx, shard.Index)
		for i := range overviews {
			busy = append(busy, busyOf(n.o.Replicas.Image(), &overviews[i], q.Topic)...)
		}
		return busy, err
	})
	return slices.Concat(found...), err
}

// busyOf returns the selected partitions that a group reads.
func busyOf(
	image *metadata.Image, g *groups.ShareOverview, selected share.Partition,
) (busy []busyPartition) {
	add := func(b busyPartition) {
		if p := b.Partition; p == selected || p.Topic == selected.Topic && selected.Index < 0 {
			b.Group = []byte(g.ID)
			busy = append(busy, b)
		}
	}
	for _, p := range g.Partitions {
		if p.Partition.Topic != selected.Topic {
			continue
		}
		b := busyPartition{Partition: p.Partition}
		if p.State.Len() <= p.State.Stats(math.MaxInt64).Dead {
			b.IdleTo = new(p.State.Next)
		}
		add(b)
	}
	if image.ShareConfig(g.ID).LookbackMs() != metadata.ResetToLatest {
		for _, p := range unfetched(image, g) {
			add(busyPartition{Partition: p, IdleTo: new(batch.Offset), IsUnfetched: true})
		}
	}
	return busy
}

type cancelRequest struct {
	Partitions    []busyPartition `json:"Partitions"`
	Cancellations []cancellation  `json:"Cancellations"` // the keeper has several, or none for all
	// Either IsDryRun, which counts, or IsTidying is set.
	IsDryRun  bool `json:"IsDryRun"`
	IsTidying bool `json:"IsTidying,omitempty"`
	IsPrefix  bool `json:"IsPrefix,omitempty"`
}

type cancellation struct {
	ID []byte `json:"ID"`
}

// jobCounts is the only element of a leader's response.
type jobCounts struct {
	dispatch.Cancelled
	MayHaveDead bool `json:"MayHaveDead,omitempty"` // see GroupCancelled
}

func (c *jobCounts) add(others ...jobCounts) {
	for _, other := range others {
		c.Add(other.Cancelled)
		c.MayHaveDead = c.MayHaveDead || other.MayHaveDead
	}
}

// cancelAtLeaders returns the results that it has got by group, also after an error.
func (n *Node) cancelAtLeaders(
	ctx context.Context, busy []busyPartition, q cancelRequest,
) (map[string]jobCounts, error) {
	type target struct {
		leader int32
		group  string
	}
	byTarget := map[target][]busyPartition{}
	for _, p := range busy {
		to := target{n.LeaderOf(p.Partition), string(p.Group)}
		byTarget[to] = append(byTarget[to], p)
	}
	targets := slices.Collect(maps.Keys(byTarget))
	results, err := InParallel(targets, func(to target) ([]jobCounts, error) {
		request := q
		request.Partitions = byTarget[to]
		return cancelCall.At(ctx, n, to.leader, "", &request)
	})
	sums := map[string]jobCounts{}
	for i, to := range targets {
		sum := sums[to.group]
		sum.add(results[i]...)
		sums[to.group] = sum
	}
	return sums, err
}

func (n *Node) handleCancel(ctx context.Context, _ string, q *cancelRequest) ([]jobCounts, error) {
	if !q.IsDryRun && !q.IsTidying { // A count must not pass for a cancellation.
		return nil, fmt.Errorf("%w: only a partition's cutoffs cancel jobs", ErrRefused)
	}
	if len(q.Cancellations) != 1 {
		return nil, fmt.Errorf("%w: the request must have one schedule ID", ErrRefused)
	}
	ends, unconfirmed := n.confirmedEnds(ctx, q.Partitions)
	// This opens no queue for a group that has neither unfinished jobs nor a backlog.
	busy := slices.DeleteFunc(slices.Clone(q.Partitions), func(p busyPartition) bool {
		end, ok := ends[p.Partition]
		return !ok || p.IdleTo != nil && end <= *p.IdleTo
	})
	sum := jobCounts{MayHaveDead: q.IsPrefix || n.mayHaveDead(q.Partitions, q.Cancellations[0].ID)}
	results, err := InParallel(busy,
		func(p busyPartition) (jobCounts, error) { return n.cancelIn(ctx, p, q) })
	sum.add(results...)
	return []jobCounts{sum}, cmp.Or(LeaderError(err), unconfirmed)
}

// mayHaveDead reports whether a job with an ID may have died in one of the partitions.
func (n *Node) mayHaveDead(among []busyPartition, id []byte) bool {
	return slices.ContainsFunc(among, func(b busyPartition) bool {
		p, err := n.Leading(b.Partition)
		return err == nil && p.Schedule() != nil && p.Schedule().MayHaveDead(staging.HashID(id))
	})
}

// confirmedEnds returns the high watermarks of the partitions whose leadership it can confirm, and
// the error of another. A deposed leader would overlook the jobs that its successor has appended.
func (n *Node) confirmedEnds(
	ctx context.Context, busy []busyPartition,
) (map[share.Partition]batch.Offset, error) {
	ctx, cancel := context.WithTimeout(ctx, confirmWaitMax)
	defer cancel()
	ends := map[share.Partition]batch.Offset{}
	for _, p := range busy {
		ends[p.Partition] = 0
	}
	keys := slices.Collect(maps.Keys(ends))
	found, err := InParallel(keys, func(key share.Partition) (batch.Offset, error) {
		led, err := n.Leading(key)
		if err == nil {
			err = led.InEpoch(led.LeaderEpoch()).Confirm(ctx)
		}
		if errors.Is(err, context.DeadlineExceeded) {
			err = fmt.Errorf("%w: a partition's replicas have not confirmed its leader", ErrUnavailable)
		}
		if err != nil {
			return batch.NoOffset, err
		}
		return led.HighWatermark(), nil
	})
	for i, key := range keys {
		ends[key] = found[i]
		if found[i] == batch.NoOffset {
			delete(ends, key)
		}
	}
	return ends, err
}

func (n *Node) cancelIn(
	ctx context.Context, p busyPartition, q *cancelRequest,
) (counts jobCounts, err error) {
	if group := string(p.Group); q.IsTidying {
		var ids [][]byte
		for i := 0; i < len(q.Cancellations) && !q.IsPrefix; i++ {
			ids = append(ids, q.Cancellations[i].ID)
		}
		err = n.Dispatcher.Tidy(ctx, group, p.Partition, ids)
	} else {
		counts.Cancelled, err = n.Dispatcher.Count(ctx, group, p.Partition, q.Cancellations[0].ID,
			q.IsPrefix)
	}
	if p.IdleTo != nil && errors.Is(err, dispatch.ErrNotSubscribed) {
		return jobCounts{}, nil // The members have left before their first fetch.
	}
	return counts, err
}
