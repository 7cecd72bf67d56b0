package cluster

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// metadataLogID is the ID of the metadata log, the only partition of the metadata Raft group. No
// topic partition has this ID.
const metadataLogID raftgroup.PartitionID = 0

// metadataMember is the local member of the metadata Raft group. It presents the metadata log as a
// partition without a staging log, and implements both raftgroup.Host and raftgroup.Replica. The
// metadata is thus replicated, truncated and repaired in the same way as topic data.
type metadataMember struct {
	runner
	store *metadata.Store
	// onApplied is called for each proposal that takes effect. onImage is called when the image may
	// have changed.
	onApplied func(p *metadata.Proposal)
	onImage   func()
	// committed is the committed end offset. The store lags behind it while file descriptors are
	// exhausted.
	committed   atomic.Int64
	maintenance maintenance

	role struct { // held across an append
		lockorder.Mutex[lockorder.MemberRole]
		epoch batch.LeaderEpoch // 0 unless this member leads
		// nextVersion is the lowest version for which the log has no proposal yet.
		nextVersion metadata.Version
	}
}

// propose appends p. It silently drops p unless p was planned for the latest version in the log.
func (m *metadataMember) propose(p *metadata.Proposal) error {
	m.role.Lock()
	defer m.role.Unlock()
	if m.role.epoch == 0 {
		return fmt.Errorf("%w: the metadata", partition.ErrNotLeader)
	}
	if p.After != max(m.role.nextVersion, m.store.Image().Version()) {
		return nil
	}
	bytes, err := m.store.Append(p, m.role.epoch)
	if err != nil {
		m.Report(err)
		return err
	}
	m.role.nextVersion = p.After + 1
	m.NotifyAppended(metadataLogID, bytes)
	return nil
}

// Partitions implements raftgroup.Host.
func (m *metadataMember) Partitions() []raftgroup.PartitionID {
	return []raftgroup.PartitionID{metadataLogID}
}

// Replica implements raftgroup.Host.
func (m *metadataMember) Replica(id raftgroup.PartitionID) raftgroup.Replica {
	if id != metadataLogID {
		return nil
	}
	return m
}

// IsDeleted implements raftgroup.Host.
func (m *metadataMember) IsDeleted(raftgroup.PartitionID) bool { return false }

// IsOffline implements raftgroup.Host.
func (m *metadataMember) IsOffline(raftgroup.PartitionID) bool { return false }

// Lead implements raftgroup.Host.
func (m *metadataMember) Lead(epoch batch.LeaderEpoch) error {
	m.role.Lock()
	defer m.role.Unlock()
	m.role.epoch, m.role.nextVersion = epoch, 0
	return nil
}

// Resign implements raftgroup.Host. Epoch 0 means that this member does not lead.
func (m *metadataMember) Resign() { _ = m.Lead(0) }

// Follow implements raftgroup.Host. The store derives no state from uncommitted commands.
func (m *metadataMember) Follow() error { return nil }

// Log implements raftgroup.Replica.
func (m *metadataMember) Log(kind progress.LogKind) *log.Log {
	if kind != progress.PartitionLog {
		return nil
	}
	return m.store.Log()
}

// Position implements raftgroup.Replica.
func (m *metadataMember) Position() raftgroup.Position {
	return raftgroup.Position{Ends: raftgroup.Ends{progress.PartitionLog: m.store.Log().End()}}
}

// Append implements raftgroup.Replica.
func (m *metadataMember) Append(
	kind progress.LogKind, batches []byte, gapsBelow batch.Offset,
) error {
	if kind != progress.PartitionLog {
		return fmt.Errorf("%w: the metadata has no staging log", log.ErrBadBatch)
	}
	_, err := m.store.Log().AppendAsFollower(batches, gapsBelow)
	return err
}

// Truncate implements raftgroup.Replica.
func (m *metadataMember) Truncate(to raftgroup.Ends) error {
	return m.store.Log().Truncate(to[progress.PartitionLog])
}

// AddToCommit implements raftgroup.Replica. It syncs the log directly instead of through the commit
// journal, because commands are rare and startup reads them before the journal. After a transient
// error the reconciler calls it again.
func (m *metadataMember) AddToCommit() {
	l := m.store.Log()
	if l.FlushedEnd() >= l.End() {
		return
	}
	switch _, err := l.Flush(); {
	case err == nil:
		m.Flushed()
	case log.IsTransient(err):
		m.Report(err)
	case !errors.Is(err, log.ErrClosed):
		m.node.OnFailure(fmt.Errorf("sync the metadata log: %w", err))
	}
}

// Commit implements raftgroup.Replica.
func (m *metadataMember) Commit(at raftgroup.Position) error {
	defer m.onImage()
	m.committed.Store(int64(at.Ends[progress.PartitionLog]))
	return m.store.Commit(at.Ends[progress.PartitionLog], m.onApplied)
}

// SnapshotEnds implements raftgroup.Replica. The store's image takes the place of a partition's
// producer snapshot.
func (m *metadataMember) SnapshotEnds() raftgroup.Ends {
	return raftgroup.Ends{progress.PartitionLog: m.store.End()}
}

// Snapshot implements raftgroup.Replica.
func (m *metadataMember) Snapshot() (s raftgroup.ProducerSnapshot, err error) {
	s.Ends[progress.PartitionLog], s.Data, err = m.store.Snapshot()
	return s, err
}

// Reset implements raftgroup.Replica.
func (m *metadataMember) Reset(kind progress.LogKind, start batch.Offset) error {
	if kind != progress.PartitionLog {
		return fmt.Errorf("%w: the metadata has no staging log", log.ErrBadBatch)
	}
	return m.store.Reset(start)
}

// IsBlank implements raftgroup.Replica. The store is blank between Reset and Restore.
func (m *metadataMember) IsBlank() bool { return m.store.IsBlank() }

// Restore implements raftgroup.Replica.
func (m *metadataMember) Restore(snapshot []byte) error {
	defer m.onImage()
	return m.store.Restore(snapshot)
}
