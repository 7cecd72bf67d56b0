package replication

import (
	"context"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/backup/cutter"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/replication/reassign"
)

// pausesAtOnceMax bounds the number of concurrent Pause calls for one topic.
const pausesAtOnceMax = 16

// PauseTopic pauses or resumes the deliveries of a topic, and waits until the change is durable and
// in effect. Deliveries in flight still complete. If a partition is offline or cannot append the
// command, PauseTopic returns an error, but still changes the other partitions.
func (m *Manager) PauseTopic(ctx context.Context, topic string, pause bool) error {
	// A single node must not add or reopen a partition meanwhile, because that copies the state.
	if t := m.Image().Topic(topic); t != nil && m.broker == nil {
		if siblings := m.siblingsOf(t.ID); siblings != nil {
			release, err := siblings.Hold(ctx)
			if err != nil {
				return err
			}
			defer release()
		}
	}
	return m.Operations.PauseTopic(ctx, topic, pause)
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
	if m.Image().Restore() != nil {
		if err := m.SyncPartitions(ctx); err != nil {
			return nil, err
		}
	}
	return m.Image().Restore(), nil
}

// CountOverdue counts the restored records that are due at or before asOf. It counts none once the
// restore is finished. An empty topic stands for the restore of the whole server.
func (m *Manager) CountOverdue(
	ctx context.Context, topic string, asOf clock.UnixMs,
) ([]pending.Overdue, error) {
	return m.Overdue(topic).Count(ctx, asOf)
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
		skipped, err = m.Overdue("").Skip(ctx, o.AsOf)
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
	return m.broker.Report(m.MinInSync)
}

// MinInSync returns a topic's min.insync.replicas.
func (m *Manager) MinInSync(t *metadata.Topic) int { return int(m.ConfigOf(t).MinInsyncReplicas) }

// Reassigner returns the service that moves replicas between brokers, or nil on a single node.
func (m *Manager) Reassigner() *reassign.Service { return m.reassigner }

// Cuts returns the service from which backups read.
func (m *Manager) Cuts() *cutter.Service { return m.cuts }
