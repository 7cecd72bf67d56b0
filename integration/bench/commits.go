package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// commits returns the number of offset commits to make before the server is killed.
func (b *bench) commits() int64 {
	if b.quick {
		return replayCommits / 10
	}
	return replayCommits
}

// commit commits the next offset of a member's partition.
func (c *groupConn) commit(m *groupMember) error {
	req := kmsg.NewPtrOffsetCommitRequest()
	req.SetVersion(8)
	req.Group, req.MemberID, req.Generation = m.group, m.id, m.generation
	topic, partition := kmsg.NewOffsetCommitRequestTopic(), kmsg.NewOffsetCommitRequestTopicPartition()
	partition.Offset = m.committed + 1
	topic.Topic, topic.Partitions = c.topic, append(topic.Partitions, partition)
	req.Topics = append(req.Topics, topic)
	resp, err := c.Do(req)
	if err != nil {
		return err
	}
	code := resp.(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode
	if err := kerr.ErrorForCode(code); err != nil {
		return fmt.Errorf("commit of %s: %w", m.group, err)
	}
	m.committed++
	return nil
}

// measureCommits measures offset commits with one in flight per connection. After the measurement
// it keeps committing until the total reaches b.commits().
func (b *bench) measureCommits(ctx context.Context, t *target, conns []*groupConn) error {
	var acked atomic.Int64
	var failed error
	var running sync.WaitGroup
	running.Go(func() {
		failed = eachConn(conns, func(c *groupConn) error {
			for acked.Load() < b.commits() && ctx.Err() == nil {
				if err := c.commit(c.nextMember()); err != nil {
					return err
				}
				acked.Add(1)
			}
			return ctx.Err()
		})
	})
	s, err := b.measure(ctx, t, func() float64 { return float64(acked.Load()) })
	running.Wait()
	b.recordThroughput(s)
	return errors.Join(err, failed)
}

// measureReplay kills the server, restarts it, and measures the time until it serves all offsets.
func (b *bench) measureReplay(ctx context.Context, t *target, conns []*groupConn) error {
	t.Kill()
	began := time.Now()
	if err := t.start(); err != nil {
		return err
	}
	err := awaitOffsets(ctx, t, conns)
	b.recordTime(metricRecovery, time.Since(began))
	return err
}

// awaitOffsets polls the offsets of all groups until the coordinator has loaded them, and checks
// them against the acknowledged commits.
func awaitOffsets(ctx context.Context, t *target, conns []*groupConn) error {
	ctx, cancel := context.WithTimeout(ctx, replayMax)
	defer cancel()
	conn, err := harness.Dial(t.addr)
	if err != nil {
		return err
	}
	want := map[string]int64{}
	req := kmsg.NewPtrOffsetFetchRequest()
	req.SetVersion(8)
	for _, c := range conns {
		for _, m := range c.members {
			want[m.group] = m.committed
			group, topic := kmsg.NewOffsetFetchRequestGroup(), kmsg.NewOffsetFetchRequestGroupTopic()
			topic.Topic, topic.Partitions = c.topic, []int32{0}
			group.Group, group.Topics = m.group, append(group.Topics, topic)
			req.Groups = append(req.Groups, group)
		}
	}
	for {
		resp, err := conn.Do(req)
		if err != nil {
			return errors.Join(err, conn.Close())
		}
		err = compareOffsets(resp.(*kmsg.OffsetFetchResponse), want)
		if !errors.Is(err, kerr.CoordinatorLoadInProgress) && !errors.Is(err, kerr.NotCoordinator) {
			return errors.Join(err, conn.Close())
		}
		if waitErr := wait(ctx, 10*time.Millisecond); waitErr != nil {
			return errors.Join(err, waitErr, conn.Close())
		}
	}
}

func compareOffsets(resp *kmsg.OffsetFetchResponse, want map[string]int64) error {
	if len(resp.Groups) != len(want) {
		return fmt.Errorf("got the offsets of %d groups, want %d", len(resp.Groups), len(want))
	}
	for _, g := range resp.Groups {
		if err := kerr.ErrorForCode(g.ErrorCode); err != nil {
			return fmt.Errorf("offsets of %s: %w", g.Group, err)
		}
		if got := g.Topics[0].Partitions[0].Offset; got != want[g.Group] {
			return fmt.Errorf("%s has offset %d, but committed %d", g.Group, got, want[g.Group])
		}
	}
	return nil
}
