package replication

import (
	"context"
	"fmt"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/backup/cutter"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/replication/reassign"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// ListPending returns one page of pending records. See pending.List.
func (m *Manager) ListPending(
	ctx context.Context, f pending.Filter,
) (records []pending.Record, next string, err error) {
	if m.leaders != nil {
		return m.leaders.List(ctx, f)
	}
	return pending.List(ctx, m, f)
}

// BrowsePending is like ListPending, but returns a partial page if a broker does not respond.
func (m *Manager) BrowsePending(ctx context.Context, f pending.Filter) (pending.Page, error) {
	if m.leaders != nil {
		return m.leaders.Browse(ctx, f)
	}
	records, next, err := pending.List(ctx, m, f)
	return pending.Page{Records: records, Next: next}, err
}

// MatchPending counts the pending records that match a filter. See pending.Match.
func (m *Manager) MatchPending(ctx context.Context, f pending.Filter) (pending.Matches, error) {
	if m.leaders != nil {
		return m.leaders.Match(ctx, f)
	}
	return pending.Match(ctx, m, f)
}

// PendingTimeline counts the pending records by topic and due time. See pending.CountByTime.
func (m *Manager) PendingTimeline(
	ctx context.Context, topic string, allows pending.TopicFilter, r pending.TimeRange,
) (pending.Timeline, error) {
	if m.leaders != nil {
		return m.leaders.CountByTime(ctx, topic, allows, r)
	}
	return pending.CountByTime(ctx, allows.Restrict(m, topic), topic, r)
}

// GetPending returns one record with its payload: see pending.Get.
func (m *Manager) GetPending(topic string, index int32, p entry.Position) (pending.Record, error) {
	if m.leaders != nil {
		return m.leaders.Get(topic, index, p)
	}
	return pending.Get(m, topic, index, p)
}

// CountPending counts the pending records of each partition. See pending.CountByPartition.
func (m *Manager) CountPending(ctx context.Context, topic string) ([]pending.Count, error) {
	return m.CountAllowedPending(ctx, topic, nil)
}

// CountAllowedPending is CountPending for a client that may see only some topics.
func (m *Manager) CountAllowedPending(
	ctx context.Context, topic string, allows pending.TopicFilter,
) ([]pending.Count, error) {
	if m.leaders != nil {
		return m.leaders.CountByPartition(ctx, topic, allows)
	}
	return pending.CountByPartition(ctx, allows.Restrict(m, topic), topic)
}

// PendingHistogram counts the pending records by time until due. See pending.CountByDue.
func (m *Manager) PendingHistogram(
	ctx context.Context, topic string, allows pending.TopicFilter, now timer.UnixMs,
) (pending.Histogram, error) {
	if m.leaders != nil {
		return m.leaders.CountByDue(ctx, topic, allows, now)
	}
	return pending.CountByDue(ctx, allows.Restrict(m, topic), topic, now, pending.ScanMax)
}

// Execute runs an operator's command on one pending record. See pending.Execute.
func (m *Manager) Execute(ctx context.Context, o pending.Command) (pending.Result, error) {
	if m.leaders != nil {
		return m.leaders.Execute(ctx, o)
	}
	return pending.Execute(ctx, m, o)
}

// pausesAtOnceMax bounds the number of concurrent Pause calls for one topic.
const pausesAtOnceMax = 16

// PauseTopic pauses or resumes the deliveries of a topic, and waits until the change is durable and
// in effect. Deliveries in flight still complete. If a partition is offline or cannot append the
// command, PauseTopic returns an error, but still changes the other partitions.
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
	if t = m.Image().TopicByID(t.ID); t == nil { // The topic may have been deleted or grown.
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

// IsHeld reports whether this node holds deliveries and retention after a restore.
func (m *Manager) IsHeld() bool { return m.guard.IsHeld() }

// UnfinishedRestore returns the restore for which deliveries are held, or nil. Unlike
// Image().Restore(), it never returns one that another broker has already finished.
func (m *Manager) UnfinishedRestore(ctx context.Context) (*metadata.Restore, error) {
	if m.leaders != nil && m.Image().Restore() != nil {
		if err := m.leaders.Sync(ctx); err != nil {
			return nil, err
		}
	}
	return m.Image().Restore(), nil
}

// CountOverdue counts the restored records that are due at or before asOf. It counts none once the
// restore is finished.
func (m *Manager) CountOverdue(ctx context.Context, asOf clock.UnixMs) ([]pending.Overdue, error) {
	return m.overdue().Count(ctx, asOf)
}

func (m *Manager) overdue() pending.OverdueRecords {
	if m.leaders != nil {
		return m.leaders.Overdue()
	}
	return pending.OverdueOn(m, m.pausesAtOnce())
}

// FinishOptions says what FinishRestore does with overdue records. The zero value delivers them.
type FinishOptions struct {
	// Skip skips the records that CountOverdue counts for AsOf. Records that fall due later are
	// delivered, however long the skip takes. An AsOf in the future means now.
	Skip bool
	AsOf clock.UnixMs
	// Topic selects the restore of one topic, instead of that of the whole server.
	Topic string
}

// FinishRestore ends the hold after a restore on all brokers, and returns the records that it has
// skipped. It does nothing if no restore is unfinished. The hold ends only after every partition
// has skipped its records, so the call can be repeated after any error.
func (m *Manager) FinishRestore(
	ctx context.Context, o FinishOptions,
) (skipped []pending.Overdue, _ error) {
	if now := clock.ToMs(m.Clock().Now()); o.AsOf > now {
		o.AsOf = now
	}
	if o.Topic != "" {
		return m.finishTopicRestore(ctx, o)
	}
	if r, err := m.UnfinishedRestore(ctx); r == nil {
		return nil, err
	}
	if o.Skip {
		var err error
		skipped, err = m.overdue().Skip(ctx, o.AsOf)
		if err != nil {
			return skipped, err
		}
	}
	return skipped, m.change(false, func(*metadata.Image) (metadata.Command, error) {
		return metadata.Command{FinishRestore: &metadata.FinishRestore{}}, nil
	}, func(metadata.Result) { m.followRestore(m.store.Image()) })
}

// ClusterReport returns the state of the cluster, or nil on a single node.
func (m *Manager) ClusterReport() *topology.Report {
	if m.broker == nil {
		return nil
	}
	return m.broker.Report(func(t *metadata.Topic) int {
		return int(m.ConfigOf(t).MinInsyncReplicas)
	})
}

// Reassigner returns the service that moves replicas between brokers, or nil on a single node.
func (m *Manager) Reassigner() *reassign.Service { return m.reassigner }

// Cuts returns the service from which backups read.
func (m *Manager) Cuts() *cutter.Service { return m.cuts }
