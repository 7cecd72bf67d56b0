package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// The group that the rebalance section is about.
const (
	rebalanceMembers    = 500
	rebalancePartitions = 1000
	// rebalanceHeartbeat is how soon members notice that the group rebalances, which a cooperative one
	// does twice for one new member.
	rebalanceHeartbeat = 500 * time.Millisecond
	rebalanceMax       = 2 * time.Minute // until all members have joined
)

// rebalanceSection measures how long a new member of a large group waits for its partitions.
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

// largeGroup is a group of many clients.
type largeGroup struct {
	server  *target
	topic   string
	clients []*kgo.Client
	polling sync.WaitGroup
	owned   atomic.Int64  // partitions of all members together
	changed chan struct{} // gets one after a change of owned
}

// measure lets all members join, and then one more, which it waits for.
func (g *largeGroup) measure(ctx context.Context) (sample, error) {
	for range rebalanceMembers {
		if err := g.join(ctx, new(atomic.Int64)); err != nil {
			return sample{}, err
		}
	}
	if err := g.await(ctx, func() bool { return g.owned.Load() == rebalancePartitions }); err != nil {
		return sample{}, err
	}
	// The last to join may still cause a rebalance.
	if err := wait(ctx, 10*rebalanceHeartbeat); err != nil {
		return sample{}, err
	}
	before, err := g.server.usage()
	if err != nil {
		return sample{}, err
	}
	begun, last := time.Now(), new(atomic.Int64)
	if err := g.join(ctx, last); err != nil {
		return sample{}, err
	}
	err = g.await(ctx, func() bool { return last.Load() > 0 && g.owned.Load() == rebalancePartitions })
	if err != nil {
		return sample{}, err
	}
	took := time.Since(begun)
	after, err := g.server.usage()
	return sample{elapsed: took, used: after.minus(before)}, err
}

// join adds a member, which counts its own partitions.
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

// await waits until the members own what they should.
func (g *largeGroup) await(ctx context.Context, enough func() bool) error {
	for !enough() {
		select {
		case <-g.changed:
		case <-ctx.Done():
			return fmt.Errorf("%d members own %d partitions: %w", len(g.clients), g.owned.Load(), ctx.Err())
		}
	}
	return nil
}

// close ends all clients at once: one by one, each would let the others rebalance.
func (g *largeGroup) close() {
	var closing sync.WaitGroup
	for _, cl := range g.clients {
		closing.Go(cl.Close)
	}
	closing.Wait()
	g.polling.Wait()
}
