package partition

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// checkpointBytes is how much may be appended to a partition's two logs before its recovery points
// move. It bounds what a start after a crash reads of each partition.
const checkpointBytes = 64 << 20

// askCheckpointLocked asks for a checkpoint, once until there is one.
func (p *Partition) askCheckpointLocked() {
	if !p.mu.checkpointAsked {
		p.mu.checkpointAsked = true
		p.node.WantCheckpoint(p)
	}
}

// countTailLocked counts bytes that a start after a crash would read.
func (p *Partition) countTailLocked(bytes int) {
	if p.mu.sinceCheckpoint == 0 {
		p.node.OnTouched(p)
	}
	p.mu.sinceCheckpoint += int64(bytes)
	p.node.OnTail(int64(bytes))
	if p.mu.sinceCheckpoint >= checkpointBytes {
		p.askCheckpointLocked()
	}
}

// resetTailLocked forgets what was appended since the last checkpoint.
func (p *Partition) resetTailLocked() {
	p.node.OnTail(-p.mu.sinceCheckpoint)
	p.mu.sinceCheckpoint = 0
}

// TailBytes is what was appended since the last checkpoint.
func (p *Partition) TailBytes() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.sinceCheckpoint
}

// Checkpoint moves everything that a start after a crash begins from up to now: how far the
// schedule index follows the logs, the producer snapshot, and both recovery points. A follower also
// deletes what its leader has.
func (p *Partition) Checkpoint(quit <-chan struct{}) error {
	p.work.Lock()
	defer p.work.Unlock()
	if p.closed.Load() {
		return nil
	}
	if p.LogStart() > p.log.Start() {
		return unlessUnproven(p.forgetOwned(p.LogStart(), quit))
	}
	return p.checkpointOwned(quit)
}

// checkpointOwned is checkpoint for the owner of work.
func (p *Partition) checkpointOwned(quit <-chan struct{}) error {
	if s := p.stage.Load(); s != nil {
		if err := s.schedule.Checkpoint(false); err != nil {
			return err
		}
	}
	if p.aborted.Load().IsDamaged() {
		if err := p.rebuildAborted(); err != nil {
			return err
		}
	}
	if err := p.checkpointLogs(quit); err != nil {
		return err
	}
	return p.trimAborted()
}

// checkpointLogs writes the producer snapshot and moves both recovery points up to it. The order
// is what a crash needs: a snapshot may name batches that the recovery points do not cover yet,
// which are then shown twice and skipped once; the reverse would lose them from the window.
func (p *Partition) checkpointLogs(quit <-chan struct{}) error {
	s := p.stage.Load()
	at, data := p.takeSnapshot()
	if data == nil {
		return nil
	}
	if mutant.On(mutant.IDsUncommitted) {
		if err := p.ids.Save(dedup.Ends(at.Ends)); err != nil {
			return err
		}
	}
	// What the snapshot names must be durable before the snapshot is, and in a group committed: it
	// cannot be cut.
	if p.isReplica() && !p.highWatermarks().Covers(at.Ends) && !mutant.On(mutant.SnapshotUncommitted) {
		if ok, err := p.awaitCommit(at.Ends, quit); !ok || err != nil {
			return err
		}
	}
	if _, err := p.log.Flush(); err != nil {
		return err
	}
	if s != nil {
		if _, err := s.log.Flush(); err != nil {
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
	if err := p.log.CheckpointTo(at.Ends[progress.Visible]); err != nil {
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

// takeSnapshot encodes the producer window, which is as of the logs' ends on a leader, and of the
// high watermarks on a follower. data is nil if there is nothing new, or no such state.
func (p *Partition) takeSnapshot() (at producers.Point, data []byte) {
	p.following.Lock()
	defer p.following.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	at = producers.Point{Ends: p.endsLocked(), LastDeliveryMs: p.mu.lastDeliveryMs}
	p.mu.checkpointAsked = false
	p.resetTailLocked()
	if !p.leads.Load() {
		at.Ends = p.marksLocked().HighWatermarks
		f := &p.following.following
		if p.resigned.Load() || f.replay == nil || f.at != at.Ends {
			return at, nil
		}
	}
	if at.Ends == p.mu.checkpointedEnds {
		return at, nil
	}
	p.ids.Seal(dedup.Ends(at.Ends))
	at.IDsFrom, at.Milestones = p.mu.idsFrom, p.milestonesLocked(at.Ends[progress.Visible])
	at.AbortedEnd = p.aborted.Load().End()
	at.TxnStagedFrom = min(p.mu.window.TxnStaged.From(), p.owedFromLocked())
	return at, producers.EncodeSnapshot(p.mu.window, at)
}

func (p *Partition) snapshotPath() string {
	return p.node.FS.PathJoin(p.dir, datadir.ProducerSnapshot)
}
