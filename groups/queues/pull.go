package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/queues/pull"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
)

// This file connects package pull to the coordinators and the leaders.

// PullBackend returns the backend for the HTTP workers of this broker.
func (n *Node) PullBackend() pull.Backend { return pullBackend{n} }

type pullBackend struct{ n *Node }

// Topics implements pull.Backend. It returns the topics in which the group has state.
func (b pullBackend) Topics(
	ctx context.Context, group string, workers []pull.WorkerID,
) (topics []string, isFinal bool, _ error) {
	known, err := describeCall.AtCoordinator(ctx, b.n, group,
		&describeRequest{StartsOnly: true, HTTPWorkers: workers})
	switch {
	case errors.Is(err, share.ErrNotShareGroup):
		return nil, true, fmt.Errorf("%w; create it with chronos queue create", err)
	case errors.Is(err, groups.ErrInvalidGroupID):
		return nil, true, err
	case err != nil:
		return nil, false, fmt.Errorf("%w: the group's coordinator does not respond", ErrUnavailable)
	}
	if topics = TopicsWithState(b.n.o.Replicas.Image(), known.Partitions); len(topics) == 0 {
		return nil, true, fmt.Errorf("%w: the group reads no topic; run chronos queue create, or "+
			"chronos share reset with --topic", ErrRefused)
	}
	return topics, false, nil
}

// HasPriorities implements pull.Backend.
func (b pullBackend) HasPriorities(group string) bool {
	return len(b.n.config(group).Queue.Priorities) > 0
}

// Leaders implements pull.Backend.
func (b pullBackend) Leaders(topics []string) map[int32][]share.Partition {
	var all []share.Partition
	for _, name := range topics {
		all = append(all, KeysOf(b.n.o.Replicas.Image().Topic(name))...)
	}
	return b.n.ByLeader(all)
}

// IsIsolated implements pull.Backend.
func (b pullBackend) IsIsolated() bool { return b.n.o.Replicas.IsIsolated() }

// Locate implements pull.Backend.
func (b pullBackend) Locate(p share.Partition) (topic string, leader int32) {
	t := TopicOf(b.n.o.Replicas.Image(), p)
	if t == nil || int(p.Index) >= len(t.Partitions) {
		return "", topology.NoNode
	}
	return t.Name, b.n.LeaderOf(p)
}

// Lease implements pull.Backend.
func (b pullBackend) Lease(
	ctx context.Context, leader int32, group string, q *pull.LeaseRequest,
) (pull.Leased, error) {
	leased, err := leaseCall.At(ctx, b.n, leader, group, q)
	return leased, pullError(err, leader)
}

// Settle implements pull.Backend.
func (b pullBackend) Settle(
	ctx context.Context, leader int32, group string, all []pull.Settlement,
) (pull.Settled, error) {
	settled, err := settleCall.At(ctx, b.n, leader, group, &all)
	return settled, pullError(err, leader)
}

// pullError explains the failure of a leader. A broker that does not know an RPC responds like one
// that is starting. The cause is left out, because a disk error names files.
func pullError(err error, leader int32) error {
	switch {
	case err == nil:
		return nil
	case leader == topology.NoNode:
		return fmt.Errorf("%w: the queue's partitions have no leader", ErrUnavailable)
	case errors.Is(err, cluster.ErrNoResponse):
		return fmt.Errorf("%w: broker %d does not serve the queue's partitions; it is down, or runs a "+
			"version without HTTP workers and needs an upgrade", ErrUnavailable, leader)
	}
	return fmt.Errorf("%w: broker %d cannot serve a partition of the queue; see its /health",
		ErrUnavailable, leader)
}

// httpWorkers remembers, at a coordinator, when the brokers last reported each HTTP worker. Each
// group has at most pull.WorkersMax, and is forgotten with the last of them.
type httpWorkers struct {
	mu     lockorder.Mutex[lockorder.Leaf]
	seenAt map[string]map[pull.WorkerID]time.Duration
}

// update adds the reported workers of a group, and returns the number of its active ones.
func (w *httpWorkers) update(group string, reported []pull.WorkerID, now time.Duration) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.seenAt == nil {
		w.seenAt = map[string]map[pull.WorkerID]time.Duration{}
	}
	if w.seenAt[group] == nil && len(reported) > 0 {
		w.seenAt[group] = map[pull.WorkerID]time.Duration{}
	}
	for _, id := range reported {
		if seen := w.seenAt[group]; len(seen) < pull.WorkersMax || seen[id] != 0 {
			seen[id] = now
		}
	}
	active := 0
	for _, at := range w.seenAt[group] {
		if now-at < pull.ActiveFor {
			active++
		}
	}
	return active
}

// forgetInactive ends a round of the monitor. If readers forgot workers, a late round would find
// none for keepLatest.
func (w *httpWorkers) forgetInactive(now time.Duration) (hasWorkers bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for group, seen := range w.seenAt {
		maps.DeleteFunc(seen,
			func(_ pull.WorkerID, at time.Duration) bool { return now-at >= pull.ActiveFor })
		if len(seen) == 0 {
			delete(w.seenAt, group)
		}
	}
	return len(w.seenAt) > 0
}

// keepLatest keeps the worker of a group active that was reported last.
func (w *httpWorkers) keepLatest(group string, now time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if seen := w.seenAt[group]; len(seen) > 0 {
		latest := slices.MaxFunc(slices.Collect(maps.Keys(seen)),
			func(a, b pull.WorkerID) int { return cmp.Compare(seen[a], seen[b]) })
		seen[latest] = now
	}
}

// stateWith returns the state of a group for operators. Kafka's depends only on the members.
func stateWith(httpWorkers int, state string) string {
	if httpWorkers > 0 {
		return groups.Stable.String()
	}
	return state
}

// HTTPWorkers returns the number of clients that have recently pulled or settled jobs of a group
// that this broker coordinates.
func (n *Node) HTTPWorkers(group string) int { return n.noteHTTPWorkers(group, nil) }

func (n *Node) noteHTTPWorkers(group string, reported []pull.WorkerID) int {
	return n.httpWorkers.update(group, reported, n.o.Replicas.Clock().Elapsed())
}
