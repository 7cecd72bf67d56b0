package partition

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// replica adapts a Partition to the interface that its Raft group uses.
type replica struct{ *Partition }

// Replica returns the interface through which the Raft group replicates the partition.
func (p *Partition) Replica() raftgroup.Replica { return replica{p} }

// Log implements raftgroup.Replica.
func (p replica) Log(kind progress.LogKind) *log.Log { return p.logs()[kind] }

// Position implements raftgroup.Replica. It returns the end offsets of both logs, and the bounds up
// to which followers may delete and compact.
func (p replica) Position() raftgroup.Position { return p.position() }

// Append implements raftgroup.Replica.
func (p replica) Append(kind progress.LogKind, batches []byte, gapsBelow batch.Offset) error {
	l, err := p.logFor(kind)
	if err != nil {
		return err
	}
	if !p.node.Manual {
		if err := p.node.Buffers.AwaitWriteBack(); err != nil {
			return err
		}
	}
	if _, err := l.AppendAsFollower(batches, gapsBelow); err != nil {
		return err
	}
	if kind == progress.PartitionLog {
		p.cacheHeaders(batches)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.countTailLocked(len(batches))
	return nil
}

// logFor returns the log to write to, and creates the staging log if necessary.
func (p replica) logFor(kind progress.LogKind) (*log.Log, error) {
	err := p.checkOpen()
	if err == nil && kind == progress.Staging {
		_, err = p.ensureStaging()
	}
	return p.Log(kind), err
}

// Truncate implements raftgroup.Replica.
func (p replica) Truncate(to raftgroup.Ends) error {
	if err := p.checkOpen(); err != nil {
		return err
	}
	p.following.Lock()
	p.following.headers = nil
	p.following.Unlock()
	for kind, l := range p.logs() {
		if l == nil {
			continue
		}
		if err := l.Truncate(to[kind]); err != nil {
			return err
		}
	}
	return nil
}

// AddToCommit implements raftgroup.Replica.
func (p replica) AddToCommit() {
	for kind, l := range p.logs() {
		if l != nil && l.FlushedEnd() < l.End() {
			p.participantOf(progress.LogKind(kind)).AddToCommit()
		}
	}
}

// Commit implements raftgroup.Replica.
func (p replica) Commit(at raftgroup.Position) error {
	if err := p.checkOpen(); err != nil {
		return err
	}
	if p.isLeader.Load() {
		return p.commitAsLeader(at)
	}
	return p.commitAsFollower(at)
}

// SnapshotEnds implements raftgroup.Replica. It returns the offsets of both logs that the last
// producer snapshot covers.
func (p replica) SnapshotEnds() raftgroup.Ends {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.checkpointedEnds
}

// Snapshot implements raftgroup.Replica. It returns the producer snapshot only. The receiver
// rebuilds the schedule index, the message IDs and the aborted transactions from the logs.
func (p replica) Snapshot() (raftgroup.ProducerSnapshot, error) {
	// Read the offsets below which batches were removed before reading the snapshot file. Batches
	// that are removed afterwards are covered by a later producer snapshot.
	needed := p.droppedBelow()
	data, err := p.node.FS.ReadFile(p.snapshotPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return raftgroup.ProducerSnapshot{}, fmt.Errorf("read producer snapshot in %s: %w", p.dir, err)
	}
	s := raftgroup.ProducerSnapshot{Ends: producers.ResumeReplay(data).Snapshot.Ends, Data: data}
	if !s.Ends.Covers(needed) {
		return s, p.readError(p.lostSnapshot())
	}
	return s, nil
}

// lostSnapshot reports corruption: the replica has no producer snapshot that covers the batches
// removed from its logs.
func (p *Partition) lostSnapshot() error {
	return &log.CorruptError{
		File: p.snapshotPath(),
		Err: errors.New(
			"the producer snapshot is missing, or does not cover the batches removed from the logs"),
	}
}

// IsBlank implements raftgroup.Replica. A blank replica has no usable producer snapshot, and needs
// a snapshot transfer from the leader.
func (p replica) IsBlank() bool {
	p.following.Lock()
	defer p.following.Unlock()
	return p.following.replay == nil
}

// Reset implements raftgroup.Replica. The error is raftgroup.ErrBusy until the partition's jobs
// have ended.
func (p replica) Reset(kind progress.LogKind, start batch.Offset) error {
	return p.dropBatches(kind, func(l *log.Log) error { return l.Reset(start) })
}

// dropBatches makes the replica blank, and then calls drop for one of its logs.
func (p replica) dropBatches(kind progress.LogKind, drop func(*log.Log) error) error {
	l, err := p.logFor(kind)
	if err != nil {
		return err
	}
	p.abortCompaction.Store(true)
	if !p.compacting.TryLock() {
		return raftgroup.ErrBusy
	}
	defer p.compacting.Unlock()
	p.abortCompaction.Store(false)
	p.work.Lock()
	defer p.work.Unlock()
	if err := p.discardDerivedLocked(); err != nil {
		return err
	}
	return drop(l)
}

// discardDerivedLocked discards all derived state, which leaves the replica blank. It clears the
// schedule index, and then removes the producer snapshot. The caller resets a log only afterwards,
// so that the state after a crash at any step is consistent with the logs. The caller holds work.
func (p replica) discardDerivedLocked() error {
	p.following.Lock()
	defer p.following.Unlock()
	p.rebuildSeq.Add(1)
	defer p.rebuildSeq.Add(1)
	p.following.followerState = followerState{}
	p.mu.Lock()
	p.mu.checkpointedEnds = raftgroup.Ends{}
	p.hw[progress.PartitionLog].Store(0)
	p.hw[progress.Staging].Store(0)
	if invariant.Enabled {
		p.mu.checked.allowBlank()
	}
	p.mu.Unlock()
	if s := p.staging.Load(); s != nil {
		if err := s.schedule.Forget(); err != nil {
			return err
		}
	}
	p.ids.Truncate(dedup.Ends{})
	if _, err := p.ids.Replay(true); err != nil {
		return err
	}
	if err := p.node.Index.Flush(); err != nil {
		return err
	}
	if err := p.node.FS.Remove(p.snapshotPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove producer snapshot in %s: %w", p.dir, err)
	}
	if err := p.node.FS.SyncDir(p.dir); err != nil {
		return fmt.Errorf("sync %s: %w", p.dir, err)
	}
	return p.openAborted(0)
}

// Restore implements raftgroup.Replica.
func (p replica) Restore(snapshot []byte) error {
	p.work.Lock()
	defer p.work.Unlock()
	if err := p.checkOpen(); err != nil {
		return err
	}
	r := producers.ResumeReplay(snapshot)
	if !p.hasSnapshotFor(r) {
		return fmt.Errorf(
			"%w: the producer snapshot for partition %s does not cover the batches removed from its logs",
			log.ErrBadBatch, p.Name())
	}
	var err error
	if len(snapshot) > 0 {
		err = p.node.FS.WriteFileAtomic(p.snapshotPath(), snapshot)
	}
	if err == nil {
		err = p.rebuildFollowerState(r, r.Snapshot.Ends, false)
	}
	if err != nil {
		p.following.Lock()
		defer p.following.Unlock()
		p.following.followerState = followerState{}
		if invariant.Enabled {
			p.mu.Lock()
			p.mu.checked.allowBlank()
			p.mu.Unlock()
		}
	}
	return err
}
