package partition

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// checkpointBytes is the number of bytes appended to a partition's two logs that triggers a
// checkpoint. It bounds the replay of each partition after a crash.
const checkpointBytes = 64 << 20

// requestCheckpointLocked asks the node for a checkpoint, unless one is already requested.
func (p *Partition) requestCheckpointLocked() {
	if !p.mu.checkpointRequested {
		p.mu.checkpointRequested = true
		p.node.RequestCheckpoint(p)
	}
}

// countTailLocked adds to the size of the tail, which is the part of the logs that recovery would
// replay after a crash.
func (p *Partition) countTailLocked(bytes int) {
	if p.mu.sinceCheckpoint == 0 {
		p.node.OnFirstAppend(p)
	}
	p.mu.sinceCheckpoint += int64(bytes)
	p.node.OnTail(int64(bytes))
	if p.mu.sinceCheckpoint >= checkpointBytes {
		p.requestCheckpointLocked()
	}
}

// resetTailLocked sets the size of the tail to zero.
func (p *Partition) resetTailLocked() {
	p.node.OnTail(-p.mu.sinceCheckpoint)
	p.mu.sinceCheckpoint = 0
}

// TailBytes returns the number of bytes appended since the last checkpoint.
func (p *Partition) TailBytes() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.sinceCheckpoint
}

// Checkpoint shortens the recovery after a crash. It saves the progress of the schedule index,
// writes the producer snapshot and advances the recovery points of both logs. A follower also
// deletes the segments that its leader has deleted.
func (p *Partition) Checkpoint(quit <-chan struct{}) error {
	p.work.Lock()
	defer p.work.Unlock()
	if p.closed.Load() {
		return nil
	}
	if p.LogStart() > p.log.Start() {
		return ignoreNotCheckpointed(p.advanceStartLocked(p.LogStart(), quit))
	}
	return p.checkpointLocked(quit)
}

// checkpointLocked writes a checkpoint. The caller holds work.
func (p *Partition) checkpointLocked(quit <-chan struct{}) error {
	if s := p.staging.Load(); s != nil {
		if err := s.schedule.Checkpoint(false); err != nil {
			return err
		}
	}
	if p.aborted.Load().IsCorrupt() {
		if err := p.rebuildAborted(); err != nil {
			return err
		}
	}
	if err := p.checkpointLogs(quit); err != nil {
		return err
	}
	return p.trimAborted()
}

// checkpointLogs writes the producer snapshot, and then advances both recovery points to it. A
// crash between the two steps is harmless: recovery reads some batches that the snapshot already
// covers, and skips them. In the opposite order those batches would be missing from the producer
// state.
func (p *Partition) checkpointLogs(quit <-chan struct{}) error {
	s := p.staging.Load()
	at, data := p.takeSnapshot()
	if data == nil {
		return nil
	}
	// The batches that the producer snapshot covers must be durable before the snapshot is. In a Raft
	// group they must also be committed, so that they are never truncated.
	if p.isReplica() && !p.highWatermarks().Covers(at.Ends) {
		if ok, err := p.awaitCommit(at.Ends, quit); !ok || err != nil {
			return err
		}
	}
	if err := flushTo(p.log, at.Ends[progress.PartitionLog]); err != nil {
		return err
	}
	if s != nil {
		if err := flushTo(s.log, at.Ends[progress.Staging]); err != nil {
			return err
		}
	}
	if err := p.ids.Save(dedup.Ends(at.Ends)); err != nil {
		return err
	}
	if err := p.aborted.Load().Save(); err != nil {
		return err
	}
	if err := p.node.FS.WriteFileAtomic(p.snapshotPath(), data); err != nil {
		return fmt.Errorf("write producer snapshot in %s: %w", p.dir, err)
	}
	if err := p.log.CheckpointTo(at.Ends[progress.PartitionLog]); err != nil {
		return err
	}
	if s != nil {
		if err := s.log.CheckpointTo(at.Ends[progress.Staging]); err != nil {
			return err
		}
	}
	p.mu.Lock()
	p.mu.checkpointedEnds = at.Ends
	p.mu.Unlock()
	return nil
}

// flushTo makes l durable below end. It costs no sync if a group commit has already done that.
func flushTo(l *log.Log, end batch.Offset) error {
	if l.FlushedEnd() >= end {
		return nil
	}
	_, err := l.Flush()
	return err
}

// takeSnapshot encodes the producer state. On a leader that state reflects the log end offsets, and
// on a follower the high watermarks. data is nil if nothing has changed. It is also nil while a
// follower's state does not match the follower's high watermarks.
func (p *Partition) takeSnapshot() (at producers.SnapshotInfo, data []byte) {
	p.following.Lock()
	defer p.following.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	at = producers.SnapshotInfo{Ends: p.endsLocked(), LastDeliveryMs: p.mu.lastDeliveryMs}
	p.mu.checkpointRequested = false
	p.resetTailLocked()
	if !p.isLeader.Load() {
		at.Ends = p.watermarksLocked().HighWatermarks
		f := &p.following.followerState
		if p.resigned.Load() || f.replay == nil || f.at != at.Ends {
			return at, nil
		}
	}
	if at.Ends == p.mu.checkpointedEnds {
		return at, nil
	}
	p.ids.Seal(dedup.Ends(at.Ends))
	at.IDsFrom, at.AppendTimes = p.mu.idsFrom, p.sampleAppendTimeLocked(at.Ends[progress.PartitionLog])
	at.AbortedEnd = p.aborted.Load().End()
	at.TxnStagedFrom = min(p.mu.producerState.TxnStaged.From(), p.resumeOffsetLocked())
	return at, producers.EncodeSnapshot(p.mu.producerState, at)
}

func (p *Partition) snapshotPath() string {
	return p.node.FS.PathJoin(p.dir, datadir.ProducerSnapshot)
}
