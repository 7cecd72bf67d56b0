package shares

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file cancels, by schedule ID, the unfinished jobs of all share groups in a topic. A sweep
// asks the coordinators which groups read the topic's partitions, and then calls the leaders.

const (
	// sweepCallsMax limits the calls that one step of a sweep runs at once.
	sweepCallsMax = 64
	// A failed sweep is repeated for sweepRetriesFor, which covers most elections.
	sweepRetriesFor, sweepRetryInterval = 3 * time.Second, 100 * time.Millisecond
)

var (
	busyCall   = call[busyRequest, []busyPartition]{"unfinished jobs of shares", (*Node).handleBusy}
	cancelCall = call[cancelRequest, []dispatch.Cancelled]{"cancel jobs", (*Node).handleCancel}
)

// mayHoldJobs reports whether the metadata gives a group a reason to keep a job of a topic waiting.
func mayHoldJobs(c *metadata.ShareConfig, topic metadata.Retry) bool {
	q := &c.Queue
	return c.OverrideRetry(topic).BackoffMs > 0 || q.OrdersByKey || q.IsPaused || q.Rate > 0 ||
		q.Concurrency > 0 || len(q.Priorities) > 0 || q.IsFair || q.KeyRate > 0 ||
		q.KeyConcurrency > 0 || q.IsUnique || q.IsExact // chronos queue create always sets the last.
}

// plainTopics returns the topics of a group's sorted partitions that mayHoldJobs does not select.
func plainTopics(image *metadata.Image, group string, partitions []measurement) (names []string) {
	for i := range partitions {
		topic := image.Topic(partitions[i].Topic)
		if topic != nil && (i == 0 || topic.Name != partitions[i-1].Topic) &&
			!mayHoldJobs(image.ShareConfig(group), topic.Config.Retry) {
			names = append(names, topic.Name)
		}
	}
	return names
}

// hasPlainGroups reports whether a group may read the topic that mayHoldJobs does not select. Such
// a group can still have a backlog. A single node need not wait for the monitor's report, because
// asking its own coordinator is cheap.
func (n *Node) hasPlainGroups(topic string) bool {
	if n.o.Replicas.Broker() == nil {
		return n.monitor.isAwake.Load()
	}
	announced := n.plainTopics.Load()
	return announced != nil && (*announced)[topic]
}

// holdingShards lists the coordinator shards with a group whose own configs may keep a job waiting.
type holdingShards struct {
	image  *metadata.Image
	shards []share.Partition
}

// shardsFor returns the coordinator shards that a sweep of a topic has to ask. It usually takes
// constant time.
func (n *Node) shardsFor(image *metadata.Image, topic *metadata.Topic) []share.Partition {
	offsets := image.Topic(n.o.OffsetsTopic)
	if offsets == nil || topic == nil {
		return nil
	}
	if topic.Config.Retry.BackoffMs > 0 {
		return keysOf(offsets)
	}
	if cached := n.holdingShards.Load(); cached != nil && cached.image == image {
		return cached.shards
	}
	found := map[share.Partition]bool{}
	for _, g := range image.Groups() {
		if mayHoldJobs(&g.Share, metadata.Retry{}) {
			found[keyOf(offsets, coordinator.PartitionFor(g.ID, int32(len(offsets.Partitions))))] = true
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
	DryRun    bool
}

// GroupCancelled is the result of a cancellation in one group.
type GroupCancelled struct {
	Group string
	dispatch.Cancelled
}

// CancelJobs drops the jobs with a schedule ID that wait in any share group, and keeps the running
// ones from being retried. It returns the groups in which it has found something, sorted by ID. It
// is safe to repeat.
func (n *Node) CancelJobs(ctx context.Context, c JobCancellation) (all []GroupCancelled, _ error) {
	results, err := n.sweep(ctx, func() ([]busyPartition, error) {
		return n.findAllBusy(ctx, c.Topic, c.Partition)
	}, cancelRequest{
		Cancellations: []dispatch.Cancellation{{ID: c.ID, Before: n.now() + 1}}, IsDryRun: c.DryRun,
		isByGroup: true,
	})
	for _, group := range slices.Sorted(maps.Keys(results)) {
		if found := results[group][0]; found != (dispatch.Cancelled{}) {
			all = append(all, GroupCancelled{group, found})
		}
	}
	return all, err
}

// sweepResults has one result for each cancellation of a request. The key is the group, or empty
// unless the request has isByGroup.
type sweepResults map[string][]dispatch.Cancelled

// sweep also returns its results after an error.
func (n *Node) sweep(
	ctx context.Context, find func() ([]busyPartition, error), q cancelRequest,
) (sweepResults, error) {
	clock, sum := n.o.Replicas.Clock(), sweepResults{}
	for end := clock.Elapsed() + sweepRetriesFor; ; {
		if q.IsDryRun {
			clear(sum)
		}
		for _, results := range sum {
			for i := range results { // The next attempt counts these again.
				results[i].Running, results[i].Unsearched = 0, 0
			}
		}
		busy, err := find()
		if err == nil {
			err = n.cancelAtLeaders(ctx, busy, q, sum)
		}
		if err == nil || clock.Elapsed() >= end {
			return sum, err
		}
		pause := clock.NewTimer(sweepRetryInterval)
		select {
		case <-pause.C():
		case <-ctx.Done():
			pause.Stop()
			return sum, err
		}
	}
}

// inParallel calls f for each item, and returns the results and the first error. A broker of an
// older version has nothing to cancel, so its refusal is not an error.
func inParallel[T, R any](items []T, f func(T) (R, error)) ([]R, error) {
	var calls errgroup.Group
	calls.SetLimit(sweepCallsMax)
	results := make([]R, len(items))
	for i, item := range items {
		// calls.Wait below waits for this goroutine.
		calls.Go(func() (err error) {
			if results[i], err = f(item); errors.As(err, new(*olderBrokerError)) {
				return nil
			}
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
}

// findBusy fails unless every shard responds that may have a group with waiting jobs.
func (n *Node) findBusy(ctx context.Context, name string, index int32) ([]busyPartition, error) {
	image := n.o.Replicas.Image()
	topic := image.Topic(name)
	found, err := n.askShards(ctx, n.shardsFor(image, topic), topic, index)
	return slices.DeleteFunc(found, func(p busyPartition) bool {
		return !mayHoldJobs(image.ShareConfig(string(p.Group)), topic.Config.Retry)
	}), err
}

// findPlainBusy returns what it can find out about the groups that findBusy leaves out.
func (n *Node) findPlainBusy(ctx context.Context, name string) []busyPartition {
	image := n.o.Replicas.Image()
	topic := image.Topic(name)
	if topic == nil || topic.Config.Retry.BackoffMs > 0 || !n.hasPlainGroups(name) {
		return nil
	}
	found, _ := n.askShards(ctx, keysOf(image.Topic(n.o.OffsetsTopic)), topic, -1)
	return slices.DeleteFunc(found, func(p busyPartition) bool {
		return mayHoldJobs(image.ShareConfig(string(p.Group)), topic.Config.Retry)
	})
}

// findAllBusy also asks about the other groups, in which a job can wait in a backlog or for a
// worker's Retry-After. Like findBusy, it fails only for a shard that shardsFor returns.
func (n *Node) findAllBusy(ctx context.Context, name string, index int32) ([]busyPartition, error) {
	image := n.o.Replicas.Image()
	topic, offsets := image.Topic(name), image.Topic(n.o.OffsetsTopic)
	if topic == nil || offsets == nil {
		return nil, nil
	}
	required := n.shardsFor(image, topic)
	found, err := n.askShards(ctx, required, topic, index)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, sweepRetriesFor)
	defer cancel()
	others, _ := n.askShards(ctx, slices.DeleteFunc(keysOf(offsets),
		func(shard share.Partition) bool { return slices.Contains(required, shard) }), topic, index)
	return append(found, others...), nil
}

// askShards returns the responses that it has got, also after an error.
func (n *Node) askShards(
	ctx context.Context, shards []share.Partition, topic *metadata.Topic, index int32,
) ([]busyPartition, error) {
	byLeader := n.byLeader(shards)
	found, err := inParallel(slices.Collect(maps.Keys(byLeader)),
		func(leader int32) ([]busyPartition, error) {
			return busyCall.at(ctx, n, leader, "", &busyRequest{byLeader[leader], keyOf(topic, index)})
		})
	return slices.Concat(found...), err
}

func (n *Node) handleBusy(ctx context.Context, _ string, q *busyRequest) ([]busyPartition, error) {
	found, err := inParallel(q.Shards, func(shard share.Partition) (busy []busyPartition, _ error) {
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
	add := func(p share.Partition, idleTo *batch.Offset) {
		if p == selected || p.Topic == selected.Topic && selected.Index < 0 {
			busy = append(busy, busyPartition{[]byte(g.ID), p, idleTo})
		}
	}
	for _, p := range g.Partitions {
		switch {
		case p.Partition.Topic != selected.Topic:
		case p.State.Len() > p.State.Stats(math.MaxInt64).Dead:
			add(p.Partition, nil)
		default:
			add(p.Partition, new(p.State.Next))
		}
	}
	if image.ShareConfig(g.ID).LookbackMs() != metadata.ResetToLatest {
		for _, p := range unfetched(image, g) {
			add(p, new(batch.Offset))
		}
	}
	return busy
}

type cancelRequest struct {
	Partitions    []busyPartition         `json:"Partitions"`
	Cancellations []dispatch.Cancellation `json:"Cancellations"`
	IsDryRun      bool                    `json:"IsDryRun"`
	// isByGroup keeps the results of the groups apart, at the cost of a call for each.
	isByGroup bool
}

// cancelAtLeaders adds the results to sum.
func (n *Node) cancelAtLeaders(
	ctx context.Context, busy []busyPartition, q cancelRequest, sum sweepResults,
) error {
	type target struct {
		leader int32
		group  string
	}
	byTarget := map[target][]busyPartition{}
	for _, p := range busy {
		to := target{leader: n.leaderOf(p.Partition)}
		if q.isByGroup {
			to.group = string(p.Group)
		}
		byTarget[to] = append(byTarget[to], p)
	}
	targets := slices.Collect(maps.Keys(byTarget))
	results, err := inParallel(targets, func(to target) ([]dispatch.Cancelled, error) {
		request := q
		request.Partitions = byTarget[to]
		return cancelCall.at(ctx, n, to.leader, "", &request)
	})
	for i, to := range targets {
		if sum[to.group] == nil {
			sum[to.group] = make([]dispatch.Cancelled, len(q.Cancellations))
		}
		addCancelled(sum[to.group], results[i])
	}
	return err
}

func (n *Node) handleCancel(
	ctx context.Context, _ string, q *cancelRequest,
) (sum []dispatch.Cancelled, err error) {
	sum = make([]dispatch.Cancelled, len(q.Cancellations))
	for some := range slices.Chunk(q.Partitions, sweepCallsMax) { // Each call has a large result.
		results, err := inParallel(some, func(p busyPartition) ([]dispatch.Cancelled, error) {
			return n.cancelIn(ctx, p, q)
		})
		if addCancelled(sum, results...); err != nil {
			return sum, leaderError(err)
		}
	}
	return sum, nil
}

// cancelIn opens no queue for a group that has neither unfinished jobs nor a backlog.
func (n *Node) cancelIn(
	ctx context.Context, p busyPartition, q *cancelRequest,
) ([]dispatch.Cancelled, error) {
	led, err := n.leading(p.Partition)
	if err == nil { // A deposed leader would overlook the jobs that its successor has appended.
		err = led.InEpoch(led.LeaderEpoch()).Confirm(ctx)
	}
	if err != nil || p.IdleTo != nil && led.HighWatermark() <= *p.IdleTo {
		return nil, err
	}
	results, err := n.Dispatcher.CancelJobs(ctx, string(p.Group), p.Partition, q.Cancellations,
		q.IsDryRun)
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
