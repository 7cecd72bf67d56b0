package partition

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// This file asserts the rules for a partition's watermarks and acks. A release build omits it. A
// blank replica has no derived state, and waits for a snapshot transfer.

// checkedState is what the previous checkInvariants saw. It stays zero in a release build.
// Partition.mu guards it.
type checkedState struct {
	highWatermarks [2]batch.Offset
	ledEpoch       batch.LeaderEpoch
}

// allowBlank forgets the high watermarks of a replica that becomes blank. They start again at the
// producer snapshot that it receives, which may be older.
func (c *checkedState) allowBlank() { c.highWatermarks = [2]batch.Offset{} }

// checkInvariants panics if the partition's state breaks a rule. It runs after each change of a
// watermark, except on a blank replica. The caller holds mu, and the check takes no other lock.
func (p *Partition) checkInvariants() {
	at, dropped := p.watermarksLocked(), p.droppedBelow()
	for i, l := range p.logs() {
		if l == nil {
			continue
		}
		kind, hw := progress.LogKind(i), at.HighWatermarks[i]
		p.checkOffsets(kind, l, hw, dropped[kind])
		p.checkAcks(kind, &p.mu.acks[kind], "the high watermark", hw, l.End())
		if kind == progress.Staging && p.isLeader.Load() {
			p.checkOrder(kind, "NowDone", at.NowDone, "the high watermark", hw)
			p.checkAcks(kind, &p.mu.nowAcks, "NowDone", at.NowDone, l.End())
		}
	}
	if got, want := batch.Offset(p.firstUnstable.Load()), p.mu.unstable.First(); got != want {
		p.broken("fetches see the first unstable offset %d, want %d", got, want)
	}
	p.checkRole()
	p.mu.checked.highWatermarks = at.HighWatermarks
}

// checkOffsets compares a log's high watermark with its other offsets. dropped is the offset below
// which deletion or compaction may have removed batches.
func (p *Partition) checkOffsets(kind progress.LogKind, l *log.Log, hw, dropped batch.Offset) {
	const name = "the high watermark"
	p.checkOrder(kind, "the previous high watermark", p.mu.checked.highWatermarks[kind], name, hw)
	p.checkOrder(kind, "the start", l.Start(), name, hw)
	p.checkOrder(kind, name, hw, "the end", l.End())
	if p.node.FsyncMode != log.Periodic {
		p.checkOrder(kind, name, hw, "the synced end", l.FlushedEnd())
	}
	snapshot := p.mu.checkpointedEnds[kind]
	p.checkOrder(kind, "the producer snapshot's end", snapshot, "the synced end", l.FlushedEnd())
	if p.isReplica() { // A single node never truncates a synced batch, and needs no commit for that.
		p.checkOrder(kind, "the producer snapshot's end", snapshot, name, hw)
		p.checkOrder(kind, "the end of the dropped data", dropped, "the producer snapshot's", snapshot)
	}
}

// checkAcks asserts that a queue is in order, and that each of its acks still has to wait, for an
// offset that the log has. The requests in flight bound the queue.
func (p *Partition) checkAcks(
	kind progress.LogKind, q *progress.AckQueue, name string, watermark, end batch.Offset,
) {
	previous := watermark
	for _, w := range q.Waiting() {
		if w.WaitOffset <= watermark {
			p.broken("an ack waits for offset %d of the %s, want it above %s, %d", w.WaitOffset,
				logNames[kind], name, watermark)
		}
		p.checkOrder(kind, "an ack's offset", previous, "that of the next ack", w.WaitOffset)
		p.checkOrder(kind, "an ack's offset", w.WaitOffset, "the end", end)
		if w.Ack.IsDone() {
			p.broken("the ack for offset %d of the %s is complete at %s %d, want it to wait",
				w.WaitOffset, logNames[kind], name, watermark)
		}
		previous = w.WaitOffset
	}
}

// checkRole asserts what holds only on a leader, or only on a follower. A partition that has
// resigned is neither until Follow.
func (p *Partition) checkRole() {
	switch {
	case p.isLeader.Load():
		epoch := p.LeaderEpoch()
		if epoch < p.mu.checked.ledEpoch {
			p.broken("the leader epoch is %d, want at least %d", epoch, p.mu.checked.ledEpoch)
		}
		p.mu.checked.ledEpoch = epoch
		// A follower keeps its committed start while a snapshot transfer sets its watermarks back.
		p.checkOrder(progress.PartitionLog, "the committed start", p.LocalStart(),
			"the high watermark", p.HighWatermark())
	case !p.resigned.Load():
		acks := len(p.mu.acks[progress.PartitionLog].Waiting()) +
			len(p.mu.acks[progress.Staging].Waiting()) + len(p.mu.nowAcks.Waiting())
		if acks > 0 {
			p.broken("a follower has %d queued acks, want 0", acks)
		}
	}
}

// checkOrder asserts low <= high. Unlike invariant.Check, it allocates nothing while that holds.
func (p *Partition) checkOrder(
	kind progress.LogKind, lowName string, low batch.Offset, highName string, high batch.Offset,
) {
	if low > high {
		p.broken("in the %s, %s is %d, want at most %s, %d", logNames[kind], lowName, low, highName, high)
	}
}

var logNames = [2]string{progress.PartitionLog: "partition log", progress.Staging: "staging log"}

func (p *Partition) broken(format string, args ...any) {
	invariant.Unreachable("partition %s: %s", p.Name(), fmt.Sprintf(format, args...))
}
