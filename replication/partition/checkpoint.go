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

// Each partition subtracts one of staggerSteps amounts from checkpointBytes, so that partitions
// with equal traffic do not all reach it at once.
const (
	staggerSteps     = 16
	staggerStepBytes = 1 << 20
)

// tailRoundsMax is the number of calls of AgeTail after which a tail is due for a checkpoint,
// however short it is. A clean shutdown then has no work for partitions that have gone idle.
const tailRoundsMax = 15

// stagedTailBytes is the tail of a staging log from which AgeTail asks for a checkpoint. Recovery
// repeats the cancellations and replacements in that tail, which costs far more than reading it.
const stagedTailBytes = 1 << 20

// tailAge is the state that AgeTail keeps between two checkpoints.
type tailAge struct {
	rounds      int   // calls of AgeTail
	sealedBytes int64 // size of the tail when its message IDs were last sealed
}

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
	p.mu.sinceCheckpoint += int64(bytes)
	p.node.OnTail(int64(bytes))
	if p.mu.sinceCheckpoint >= checkpointBytes-int64(p.number%staggerSteps)*staggerStepBytes {
		p.requestCheckpointLocked()
	}
}

// resetTailLocked sets the size of the tail to zero.
func (p *Partition) resetTailLocked() {
	p.node.OnTail(-p.mu.sinceCheckpoint)
	p.mu.sinceCheckpoint, p.mu.tailAge = 0, tailAge{}
}

// TailBytes returns the number of bytes appended since the last checkpoint.
func (p *Partition) TailBytes() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.sinceCheckpoint
}

// AgeTail does the part of a checkpoint that costs the partition no sync. It stores the schedule's
// progress and the message IDs in the schedule index, which the caller flushes once for all
// partitions. The node calls it once a minute while the partition has a tail. isDue reports whether
// the tail should get a checkpoint regardless of the node's other tails.
func (p *Partition) AgeTail() (isDue bool, err error) {
	p.work.Lock()
	defer p.work.Unlock()
	if p.closed.Load() {
		return false, nil
	}
	isDue = p.sealIDsOfTail() >= tailRoundsMax
	if s := p.staging.Load(); s != nil {
		isDue = isDue || s.log.TailBytes() >= stagedTailBytes || hasSealedTail(s.log)
		if err := s.schedule.Checkpoint(false); err != nil {
			return isDue, err
		}
	}
	return isDue, p.ids.Save(p.durableEnds())
}

// hasSealedTail reports whether a sealed segment ends beyond the recovery point. Cleaning cannot
// free such a segment.
func hasSealedTail(l *log.Log) bool {
	sealed := l.SealedSegments()
	return len(sealed) > 0 && sealed[len(sealed)-1].End > l.RecoveryPoint()
}

// sealIDsOfTail prepares the new message IDs for saving, and samples their append time. It counts
// a round of the tail's age, and returns that age.
func (p *Partition) sealIDsOfTail() (rounds int) {
	p.following.Lock()
	defer p.following.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	age := &p.mu.tailAge
	if ends, ok := p.stateEndsLocked(); ok && age.sealedBytes != p.mu.sinceCheckpoint {
		age.sealedBytes = p.mu.sinceCheckpoint
		p.ids.Seal(dedup.Ends(ends))
		p.sampleAppendTimeLocked(ends[progress.PartitionLog])
	}
	age.rounds++
	return age.rounds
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
	if p.LocalStart() > p.log.Start() {
		return ignoreNotCheckpointed(p.advanceStartLocked(p.LocalStart(), quit))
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

// stateEndsLocked returns the offsets that the producer state and the message IDs reflect: the log
// end offsets on a leader, and the high watermarks on a follower. ok is false while a follower's
// state does not match its high watermarks. The caller holds following and mu.
func (p *Partition) stateEndsLocked() (ends [2]batch.Offset, ok bool) {
	if p.isLeader.Load() {
		return p.endsLocked(), true
	}
	ends = p.watermarksLocked().HighWatermarks
	f := &p.following.followerState
	return ends, !p.resigned.Load() && f.replay != nil && f.at == ends
}

// takeSnapshot encodes the producer state. data is nil if nothing has changed, or if
// stateEndsLocked finds no consistent state.
func (p *Partition) takeSnapshot() (at producers.SnapshotInfo, data []byte) {
	p.following.Lock()
	defer p.following.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	ends, ok := p.stateEndsLocked()
	at = producers.SnapshotInfo{Ends: ends, LastDeliveryMs: p.mu.lastDeliveryMs}
	p.mu.checkpointRequested = false
	p.resetTailLocked()
	if !ok || at.Ends == p.mu.checkpointedEnds {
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
