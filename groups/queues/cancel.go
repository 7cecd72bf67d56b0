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
	"github.com/chronosdb/chronosdb/groups/coordinator"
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
	// outageFor is how long sweeps do not wait for idle partitions after one has given up on them.
	outageFor = 10 * time.Second
	// confirmWaitMax limits the wait for replicas to confirm their leader.
	confirmWaitMax = 2 * time.Second
)

var (
	busyCall   = Call[busyRequest, []busyPartition]{Name: "unfinished jobs of shares"}
	cancelCall = Call[cancelRequest, []dispatch.Cancelled]{Name: "cancel jobs"}
)

// mayHoldJobs reports whether the metadata gives a group a reason to keep a job of a topic waiting.
func mayHoldJobs(c *metadata.ShareConfig, topic metadata.Retry) bool {
	q := &c.Queue
	return c.OverrideRetry(topic).BackoffMs > 0 || q.OrdersByKey || q.IsPaused || q.Rate > 0 ||
		q.Concurrency > 0 || len(q.Priorities) > 0 || q.IsFair || q.KeyRate > 0 ||
		q.KeyConcurrency > 0 || q.IsUnique || q.IsExact // chronos queue create always sets the last.
}

// holdingShards lists the coordinator shards with a group whose own configs may keep a job waiting.
type holdingShards struct {
	image  *metadata.Image
	shards []share.Partition
}

// shardsFor returns the coordinator shards without which a sweep of a topic fails. It usually
// takes constant time.
func (n *Node) shardsFor(image *metadata.Image, topic *metadata.Topic) []share.Partition {
	offsets := image.Topic(n.o.OffsetsTopic)
	if offsets == nil || topic == nil {
		return nil
	}
	if topic.Config.Retry.BackoffMs > 0 {
		return KeysOf(offsets)
	}
	if cached := n.holdingShards.Load(); cached != nil && cached.image == image {
		return cached.shards
	}
	found := map[share.Partition]bool{}
	for _, g := range image.Groups() {
		if mayHoldJobs(&g.Share, metadata.Retry{}) {
			found[KeyOf(offsets, coordinator.PartitionFor(g.ID, int32(len(offsets.Partitions))))] = true
		}
	}
	shards := slices.Collect(maps.Keys(found))
	n.holdingShards.Store(&holdingShards{image, shards})
	return shards
}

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
	Dead int // package jobs counts these
}

// CancelResult is the result of CancelJobs.
type CancelResult struct {
	Groups []GroupCancelled // those in which it has found something, sorted by ID
	// Missed, if not nil, is why the sweep may not have reached some groups or backlogs.
	Missed error
}

// MissedText describes why a sweep is incomplete. It hides the text of an unexpected cause, which
// may contain file paths.
func MissedText(cause error) string {
	if IsTransient(cause) {
		return cause.Error()
	}
	return "a group coordinator or a partition leader has failed or has not responded in time"
}

// CancelJobs supports a cancellation, which the topic's partitions store. It counts the jobs that
// one would reach in any share group, or tidies them afterwards. It is safe to repeat.
func (n *Node) CancelJobs(ctx context.Context, c JobCancellation) (r CancelResult, _ error) {
	results := sweepResults{}
	missed, err := n.sweep(ctx, func() (busy []busyPartition, err error) {
		busy, r.Missed, err = n.findAllBusy(ctx, c.Topic, c.Partition)
		// A claim would store the start offset. The monitor does that soon if there is a backlog.
		return slices.DeleteFunc(busy, func(p busyPartition) bool {
			return !c.Tidies && p.IsUnfetched
		}), err
	}, cancelRequest{
		Cancellations: []dispatch.Cancellation{{ID: c.ID, Before: n.now() + 1}}, IsDryRun: !c.Tidies,
		IsTidying: c.Tidies, IsPrefix: c.IsPrefix,
	}, results)
	for _, group := range slices.Sorted(maps.Keys(results)) {
		if found := results[group][0]; found != (dispatch.Cancelled{}) {
			r.Groups = append(r.Groups, GroupCancelled{Group: group, Cancelled: found})
		}
	}
	r.Missed = cmp.Or(r.Missed, missed)
	return r, err
}

// sweepResults has one result for each cancellation of a request, by group.
type sweepResults map[string][]dispatch.Cancelled

// sweep adds its results to sum, also after an error. See cancelAtLeaders for missed.
func (n *Node) sweep(
	ctx context.Context, find func() ([]busyPartition, error), q cancelRequest, sum sweepResults,
) (missed, err error) {
	clock := n.o.Replicas.Clock()
	for end := clock.Elapsed() + sweepRetriesFor; ; {
		if q.IsDryRun {
			clear(sum)
		}
		var busy []busyPartition
		if busy, err = find(); err == nil {
			missed, err = n.cancelAtLeaders(ctx, busy, q, sum)
		}
		now := clock.Elapsed()
		if err == nil && (missed == nil || int64(now) < n.outageUntil.Load()) || now >= end {
			if missed != nil {
				n.outageUntil.Store(int64(now + outageFor))
			}
			return missed, err
		}
		if !task.Sleep(clock, sweepRetryInterval, ctx.Done()) {
			return missed, err
		}
	}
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

// findAllBusy fails only for a shard that shardsFor returns. missed is the error of another shard,
// in whose groups a job can wait only in a backlog or for a worker's Retry-After.
func (n *Node) findAllBusy(
	ctx context.Context, name string, index int32,
) (_ []busyPartition, missed, _ error) {
	image := n.o.Replicas.Image()
	topic, offsets := image.Topic(name), image.Topic(n.o.OffsetsTopic)
	if topic == nil || offsets == nil {
		return nil, nil, nil
	}
	required := n.shardsFor(image, topic)
	found, err := n.askShards(ctx, required, topic, index)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, sweepRetriesFor)
	defer cancel()
	others, missed := n.askShards(ctx, slices.DeleteFunc(KeysOf(offsets),
		func(shard share.Partition) bool { return slices.Contains(required, shard) }), topic, index)
	return append(found, others...), missed, nil
}

// askShards returns the responses that it has got, also after an error.
func (n *Node) askShards(
	ctx context.Context, shards []share.Partition, topic *metadata.Topic, index int32,
) (found []busyPartition, err error) {
	requests := map[int32]busyRequest{}
	for leader, led := range n.ByLeader(shards) {
		requests[leader] = busyRequest{led, KeyOf(topic, index)}
	}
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
	Partitions    []busyPartition         `json:"Partitions"`
	Cancellations []dispatch.Cancellation `json:"Cancellations"`
	// Either IsDryRun, which counts, or IsTidying is set. IsPrefix goes with one cancellation.
	IsDryRun  bool `json:"IsDryRun"`
	IsTidying bool `json:"IsTidying,omitempty"`
	IsPrefix  bool `json:"IsPrefix,omitempty"`
}

// cancelAtLeaders adds the results to sum. It fails only for a partition with unfinished jobs.
// missed is the error of an idle one.
func (n *Node) cancelAtLeaders(
	ctx context.Context, busy []busyPartition, q cancelRequest, sum sweepResults,
) (missed, _ error) {
	type target struct {
		leader int32
		group  string
		isIdle bool
	}
	type outcome struct {
		results []dispatch.Cancelled
		missed  error
	}
	byTarget := map[target][]busyPartition{}
	for _, p := range busy {
		to := target{n.LeaderOf(p.Partition), string(p.Group), p.IdleTo != nil}
		byTarget[to] = append(byTarget[to], p)
	}
	targets := slices.Collect(maps.Keys(byTarget))
	outcomes, err := InParallel(targets, func(to target) (outcome, error) {
		request := q
		request.Partitions = byTarget[to]
		results, err := cancelCall.At(ctx, n, to.leader, "", &request)
		if to.isIdle && !errors.Is(err, ErrRemote) { // Only a backlog needs remote storage.
			return outcome{results, err}, nil
		}
		return outcome{results: results}, err
	})
	for i, to := range targets {
		if sum[to.group] == nil {
			sum[to.group] = make([]dispatch.Cancelled, len(q.Cancellations))
		}
		addCancelled(sum[to.group], outcomes[i].results)
		missed = cmp.Or(missed, outcomes[i].missed)
	}
	return missed, err
}

func (n *Node) handleCancel(
	ctx context.Context, _ string, q *cancelRequest,
) ([]dispatch.Cancelled, error) {
	if !q.IsDryRun && !q.IsTidying { // A count must not pass for a cancellation.
		return nil, fmt.Errorf("%w: only a partition's cutoffs cancel jobs", ErrRefused)
	}
	ends, unconfirmed := n.confirmedEnds(ctx, q.Partitions)
	// This opens no queue for a group that has neither unfinished jobs nor a backlog.
	busy := slices.DeleteFunc(slices.Clone(q.Partitions), func(p busyPartition) bool {
		end, ok := ends[p.Partition]
		return !ok || p.IdleTo != nil && end <= *p.IdleTo
	})
	sum := make([]dispatch.Cancelled, len(q.Cancellations))
	if len(sum) == 1 {
		sum[0].MayHaveDead = q.IsPrefix || n.mayHaveDead(q.Partitions, q.Cancellations[0].ID)
	}
	for some := range slices.Chunk(busy, sweepCallsMax) { // Each call has a large result.
		results, err := InParallel(some, func(p busyPartition) ([]dispatch.Cancelled, error) {
			return n.cancelIn(ctx, p, q)
		})
		addCancelled(sum, results...)
		if err != nil {
			return sum, LeaderError(err)
		}
	}
	return sum, unconfirmed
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
) (results []dispatch.Cancelled, err error) {
	switch group := string(p.Group); {
	case q.IsTidying:
		var ids [][]byte
		for i := 0; i < len(q.Cancellations) && !q.IsPrefix; i++ {
			ids = append(ids, q.Cancellations[i].ID)
		}
		err = n.Dispatcher.Tidy(ctx, group, p.Partition, ids)
	case q.IsPrefix && len(q.Cancellations) == 1:
		results = make([]dispatch.Cancelled, 1)
		results[0], err = n.Dispatcher.CountByPrefix(ctx, group, p.Partition, q.Cancellations[0].ID)
	default:
		results, err = n.Dispatcher.CountByID(ctx, group, p.Partition, q.Cancellations)
	}
	if p.IdleTo != nil && errors.Is(err, dispatch.ErrNotSubscribed) {
		return nil, nil // The members have left before their first fetch.
	}
	return results, err
}

func addCancelled(sum []dispatch.Cancelled, results ...[]dispatch.Cancelled) {
	for _, result := range results {
		for i := range min(len(sum), len(result)) {
			sum[i].Add(result[i])
		}
	}
}
