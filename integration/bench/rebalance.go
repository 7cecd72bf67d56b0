package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Parameters of the rebalance workload.
const (
	rebalanceMembers    = 500
	rebalancePartitions = 1000
	// rebalanceHeartbeat is the heartbeat interval, which bounds how soon members notice a rebalance.
	// A cooperative group rebalances twice for one new member.
	rebalanceHeartbeat = 500 * time.Millisecond
	rebalanceMax       = 2 * time.Minute // timeout for all members to join
)

// runRebalance measures how long a new member of a large group waits for its partitions.
func (b *bench) runRebalance(ctx context.Context, t *target) error {
	topic, err := t.newTopic(ctx, topicSpec{partitions: rebalancePartitions})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, rebalanceMax)
	defer cancel()
	g := &largeGroup{server: t, topic: topic, changed: make(chan struct{}, 1)}
	joined, err := g.measure(ctx)
	g.close()
	b.recordTime(metricTime, joined.elapsed)
	b.recordTime(metricCPU, joined.used.cpu)
	return err
}

// largeGroup is a consumer group with one client per member.
type largeGroup struct {
	server  *target
	topic   string
	clients []*kgo.Client
	polling sync.WaitGroup
	owned   atomic.Int64  // partitions assigned, summed over all members
	changed chan struct{} // signaled when owned changes
}

// measure forms the group, adds one more member, and times the resulting rebalance.
func (g *largeGroup) measure(ctx context.Context) (sample, error) {
	for range rebalanceMembers {
		if err := g.join(ctx, new(atomic.Int64)); err != nil {
			return sample{}, err
		}
	}
	if err := g.await(ctx, func() bool { return g.owned.Load() == rebalancePartitions }); err != nil {
		return sample{}, err
	}
	// The last member to join may still trigger a rebalance.
	if err := wait(ctx, 10*rebalanceHeartbeat); err != nil {
		return sample{}, err
	}
	before, err := g.server.usage()
	if err != nil {
		return sample{}, err
	}
	began, last := time.Now(), new(atomic.Int64)
	if err := g.join(ctx, last); err != nil {
		return sample{}, err
	}
	err = g.await(ctx, func() bool { return last.Load() > 0 && g.owned.Load() == rebalancePartitions })
	if err != nil {
		return sample{}, err
	}
	took := time.Since(began)
	after, err := g.server.usage()
	return sample{elapsed: took, used: after.minus(before)}, err
}

// join adds a member, which keeps the count of its assigned partitions in own.
func (g *largeGroup) join(ctx context.Context, own *atomic.Int64) error {
	change := func(by int) func(context.Context, *kgo.Client, map[string][]int32) {
		return func(_ context.Context, _ *kgo.Client, parts map[string][]int32) {
			n := int64(by * len(parts[g.topic]))
			own.Add(n)
			g.owned.Add(n)
			select {
			case g.changed <- struct{}{}:
			default:
			}
		}
	}
	cl, err := g.server.client(kgo.ConsumerGroup(g.topic), kgo.ConsumeTopics(g.topic),
		kgo.Balancers(kgo.CooperativeStickyBalancer()), kgo.HeartbeatInterval(rebalanceHeartbeat),
		kgo.DisableAutoCommit(), kgo.OnPartitionsAssigned(change(1)),
		kgo.OnPartitionsRevoked(change(-1)), kgo.OnPartitionsLost(change(-1)))
	if err != nil {
		return err
	}
	g.clients = append(g.clients, cl)
	g.polling.Go(func() {
		for !cl.PollFetches(ctx).IsClientClosed() && ctx.Err() == nil {
			continue
		}
	})
	return nil
}

// await waits until done returns true. It checks after every change of assignment.
func (g *largeGroup) await(ctx context.Context, done func() bool) error {
	for !done() {
		select {
		case <-g.changed:
		case <-ctx.Done():
			return fmt.Errorf("%d members own %d partitions: %w", len(g.clients), g.owned.Load(), ctx.Err())
		}
	}
	return nil
}

// close closes all clients concurrently. Closing them one by one would cause a rebalance each time.
func (g *largeGroup) close() {
	var closing sync.WaitGroup
	for _, cl := range g.clients {
		closing.Go(cl.Close)
	}
	closing.Wait()
	g.polling.Wait()
}
