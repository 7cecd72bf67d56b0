package replication

import (
	"context"
	"fmt"

	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// ListPending returns one page of what is pending: see pending.List.
func (m *Manager) ListPending(
	ctx context.Context, f pending.Filter,
) (records []pending.Record, next string, err error) {
	if m.leaders != nil {
		return m.leaders.List(ctx, f)
	}
	return pending.List(ctx, m, f)
}

// GetPending returns one record with its payload: see pending.Get.
func (m *Manager) GetPending(topic string, index int32, p entry.Position) (pending.Record, error) {
	if m.leaders != nil {
		return m.leaders.Get(topic, index, p)
	}
	return pending.Get(m, topic, index, p)
}

// CountPending counts what is pending by partition: see pending.CountByPartition.
func (m *Manager) CountPending(ctx context.Context, topic string) ([]pending.Count, error) {
	if m.leaders != nil {
		return m.leaders.CountByPartition(ctx, topic)
	}
	return pending.CountByPartition(ctx, m, topic)
}

// PendingHistogram counts what is pending by how soon it is due: see pending.CountByDue.
func (m *Manager) PendingHistogram(
	ctx context.Context, topic string, now timer.UnixMs,
) (pending.Histogram, error) {
	if m.leaders != nil {
		return m.leaders.CountByDue(ctx, topic, now)
	}
	return pending.CountByDue(ctx, m, topic, now, pending.ScanMax)
}

// Steer gives an order about one pending record: see pending.Steer.
func (m *Manager) Steer(ctx context.Context, o pending.Order) (pending.Result, error) {
	if m.leaders != nil {
		return m.leaders.Steer(ctx, o)
	}
	return pending.Steer(ctx, m, o)
}

// pausesAtOnceMax bounds the partitions of a topic that are paused at the same time.
const pausesAtOnceMax = 16

// PauseTopic stops the deliveries of a topic, or lets them go on, and waits until that is durable
// and in force. What is on its way already still comes. It survives restarts. A partition that is
// offline, or cannot take the command, is an error; the others have it then.
func (m *Manager) PauseTopic(ctx context.Context, topic string, pause bool) error {
	if m.leaders != nil {
		return m.leaders.Pause(ctx, topic, pause)
	}
	t := m.Image().Topic(topic)
	if t == nil {
		return fmt.Errorf("%w: %.249q", metadata.ErrUnknownTopic, topic)
	}
	if siblings := m.siblingsOf(t.ID); siblings != nil {
		release, err := siblings.Hold(ctx)
		if err != nil {
			return err
		}
		defer release()
	}
	if t = m.Image().TopicByID(t.ID); t == nil { // It was deleted meanwhile, or has more partitions.
		return fmt.Errorf("%w: %.249q", metadata.ErrUnknownTopic, topic)
	}
	return pending.InParallel(len(t.Partitions), m.pausesAtOnce(), func(i int) error {
		p, err := m.Partition(t.ID, int32(i))
		if err != nil {
			return err
		}
		return p.Pause(ctx, pause)
	})
}

func (m *Manager) pausesAtOnce() int {
	if m.o.Manual {
		return 1
	}
	return pausesAtOnceMax
}

// ClusterReport says how the cluster stands; nil on a single node.
func (m *Manager) ClusterReport() *cluster.Report {
	if m.broker == nil {
		return nil
	}
	return m.broker.Report(func(t *metadata.Topic) int {
		return int(m.configOf(t).MinInsyncReplicas)
	})
}
