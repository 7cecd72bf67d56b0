package partition

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/bounds"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// On a single node a partition is the leader from Open to Close. In a Raft group it opens as a
// follower (replica_follower.go). After an election the node calls Prepare, Lead, ResumePropagation
// and StartDelivery, and finishes each call on all partitions of the Raft group before it starts
// the next. Resign ends the leadership, and Follow then makes the partition a follower again.

// boundsState holds the bounds, which the leader replicates with each Raft entry so that followers
// know how far they may delete and compact. Partition.mu guards it.
type boundsState struct {
	// committed holds the latest committed bounds, and committedText their encoded form.
	committed     bounds.Bounds
	committedText string
	// proposed holds the leader's current bounds, and proposedText the encoded form that it last gave
	// to the Raft group.
	proposed     bounds.Bounds
	proposedText string
}

// isReplica reports whether the partition belongs to a Raft group, which then advances its high
// watermarks.
func (p *Partition) isReplica() bool { return p.raftGroup.Load() != nil }

func (p *Partition) id() raftgroup.PartitionID { return raftgroup.PartitionID(p.number) }

// IsLeader reports whether this node is the leader of the partition.
func (p *Partition) IsLeader() bool { return p.isLeader.Load() }

// Leadership is a view of a partition that is valid for one leader epoch. Components that cache
// state derived from the log, such as coordinators, append through it. After a leader change their
// cache may be stale, even if this node becomes the leader again, so their appends must fail.
type Leadership struct {
	p     *Partition
	epoch batch.LeaderEpoch
}

// InEpoch returns the view of the partition for one leader epoch.
func (p *Partition) InEpoch(epoch batch.LeaderEpoch) Leadership { return Leadership{p, epoch} }

// Confirm returns nil if no other node had become the leader at the time of the call. It contacts a
// quorum, using Raft's ReadIndex.
func (l Leadership) Confirm(ctx context.Context) error {
	if !l.p.isReplica() {
		return nil
	}
	return l.await(ctx, l.p.group().ReadIndex())
}

// BeginConfirm is like Confirm, but does not wait. It returns nil on a single node. The caller must
// call Check after the confirmation.
func (l Leadership) BeginConfirm() *raftgroup.ReadIndex {
	if !l.p.isReplica() {
		return nil
	}
	return l.p.group().ReadIndex()
}

func (l Leadership) await(ctx context.Context, c *raftgroup.ReadIndex) error {
	if !l.p.node.Manual {
		select {
		case <-c.Done():
		case <-ctx.Done():
			return ctx.Err()
		}
	} else if err := l.p.node.CommitOnce(); err != nil {
		return err
	}
	if !c.IsConfirmed() {
		return l.p.notLeader()
	}
	return l.p.checkLeader(l.epoch)
}

// checkWritableLocked returns an error if the partition is closed or is not the leader.
func (p *Partition) checkWritableLocked() error { return p.checkWritableInLocked(p.LeaderEpoch()) }

// checkWritableInLocked also fails if the leader epoch has changed since an operation began. The
// operation's earlier lookups and appends may then be invalid, even if this node is the leader
// again.
func (p *Partition) checkWritableInLocked(epoch batch.LeaderEpoch) error {
	if p.mu.closed != nil {
		return p.mu.closed
	}
	return p.checkLeader(epoch)
}

// checkLeader returns ErrNotLeader unless this node is the leader in the given epoch.
func (p *Partition) checkLeader(epoch batch.LeaderEpoch) error {
	if p.isLeader.Load() && p.LeaderEpoch() == epoch {
		return nil
	}
	return p.notLeader()
}

func (p *Partition) notLeader() error {
	return fmt.Errorf("%w: %s; refresh the metadata to find its leader", ErrNotLeader, p.Name())
}

// checkServing returns an error unless the partition is open and is the leader in the given epoch.
func (p *Partition) checkServing(epoch batch.LeaderEpoch) error {
	if err := p.checkOpen(); err != nil {
		return err
	}
	return p.checkLeader(epoch)
}

// Prepare readies a follower to lead in an epoch and to serve ID lookups. Both logs must be fully
// committed and applied. It reads only the batches of open transactions and the batches that still
// need propagation.
func (p *Partition) Prepare(epoch batch.LeaderEpoch) error {
	p.work.Lock()
	defer p.work.Unlock()
	if err := p.checkOpen(); err != nil {
		return err
	}
	p.mu.Lock()
	committed := p.mu.bounds.committed
	p.mu.Unlock()
	p.resigned.Store(true) // If Prepare fails, this makes Follow undo its changes.
	nowDone := batch.Offset(0)
	if s := p.staging.Load(); s != nil {
		err := s.schedule.Prepare()
		if err == nil {
			err = p.recoverUnreleased(s.log)
		}
		if err == nil && committed.HasUnpropagated {
			err = p.recoverUnpropagated(s.log, committed.UnpropagatedFrom)
		}
		if err != nil {
			return p.readError(err)
		}
		nowDone = s.schedule.NowDone()
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.nowDone, p.mu.bounds.proposed = nowDone, committed
	p.mu.dueEnd, p.mu.dueAt = p.endsLocked()[progress.Staging], 0
	p.mu.dueIDs.Reset(nowDone, p.mu.dueEnd)
	// A forced recovery may have lost the bounds, or kept some that are older than the log.
	lost := p.lostTier()
	if lost.Area != "" && committed.Tier.Area == "" && committed.Start < p.log.Start() {
		lost.Start = committed.Start
		p.mu.bounds.proposed.Tier = lost
		p.publishTier(lost)
	}
	p.epoch.Store(int32(epoch))
	return nil
}

// Lead enables appends. The caller has prepared all partitions of the Raft group.
func (p *Partition) Lead() {
	p.siblings().forgetIDs()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.resigned.Store(false)
	p.isLeader.Store(true)
	// The previous leader may have failed before it sampled the append time of its last batches.
	p.sampleAppendTimeLocked(p.log.End())
	if p.mu.bounds.committed.HasUnpropagated {
		p.group().NotifyAppended(p.id(), 0)
	}
}

// ResumePropagation appends the cancellations and replacements that the previous leader may not
// have propagated to the topic's other partitions in this Raft group. A command takes effect when
// it is appended, so those partitions cannot deliver the affected records. Propagate later handles
// the other Raft groups and waits for the commit.
func (p *Partition) ResumePropagation() error {
	p.mu.Lock()
	var propagations []staging.Propagation
	for i := range p.mu.unpropagated {
		propagations = append(propagations, p.mu.unpropagated[i].propagations...)
	}
	p.mu.Unlock()
	if len(propagations) == 0 {
		return nil
	}
	p.node.RequestPropagation(p)
	_, _, err := p.appendToSiblings(p.siblings(), propagations) // An offline one delivers nothing.
	return err
}

// StartDelivery lets the schedule of a new leader deliver due records.
func (p *Partition) StartDelivery() {
	if s := p.staging.Load(); s != nil {
		p.mu.Lock()
		last := p.mu.lastDeliveryMs
		p.mu.Unlock()
		s.schedule.Lead(last)
	}
}

// Resign stops the partition from serving as leader. It does not block, and does not change the
// Raft state. It rejects further appends and fails all outstanding acks. The outcome of the
// unacknowledged batches is unknown: the next leader may commit or truncate them.
func (p *Partition) Resign() {
	p.siblings().forgetIDs()
	p.mu.Lock()
	led := p.isLeader.Swap(false)
	if led {
		p.resigned.Store(true)
		p.wakeWaitersLocked()
	}
	p.mu.Unlock()
	if !led {
		return
	}
	if s := p.staging.Load(); s != nil {
		s.schedule.Resign()
	}
	p.failWaiting(p.checkLeader(p.LeaderEpoch()))
}

// Follow discards the uncommitted state of a partition that has resigned. It returns
// raftgroup.ErrBusy until the partition's background jobs have stopped.
func (p *Partition) Follow() error {
	if !p.resigned.Load() || p.closed.Load() {
		return nil
	}
	if !p.propagating.TryLock() {
		return raftgroup.ErrBusy
	}
	defer p.propagating.Unlock()
	if !p.work.TryLock() {
		return raftgroup.ErrBusy
	}
	defer p.work.Unlock()
	committed := p.highWatermarks()
	p.mu.Lock()
	p.mu.unapplied, p.mu.sizes, p.mu.unpropagated = progress.Unapplied{}, progress.Sizes{}, nil
	p.mu.untrusted, p.mu.appendTimes = untrustedRange{},
		slices.Clone(p.mu.bounds.committed.AppendTimes)
	p.mu.Unlock()
	p.ids.Truncate(dedup.Ends(committed))
	r, err := p.beginReplay(false)
	if err == nil && !p.hasSnapshotFor(r) {
		err = p.lostSnapshot()
	}
	if err == nil {
		err = p.rebuildFollowerState(r, committed, true)
	}
	if err != nil {
		return p.readError(err)
	}
	p.resigned.Store(false)
	return nil
}

// requestDelayMax bounds the waits of awaitFollowers in one request, so that a client with five
// requests in flight does not time out.
const requestDelayMax = 4 * time.Second

// awaitFollowers delays a batch of scheduled records while a follower's index is far behind. It
// runs on the connection's goroutine, so that the delays of a producer's batches add up. The
// producers that wait on this node share one rate.
func (p *Partition) awaitFollowers(ctx context.Context, st *appendState) {
	if !p.isReplica() || p.node.Manual {
		return
	}
	each := min(p.group().ProducerDelay(p.topic), timer.RecordDelayMax)
	if each <= 0 {
		return
	}
	producers := p.node.delayed.Add(1)
	defer p.node.delayed.Add(-1)
	d := min(each*time.Duration(st.scheduled)*time.Duration(producers), requestDelayMax)
	if o := st.options.Origin; o != nil {
		d = min(d, requestDelayMax-o.delayed)
		o.delayed += d
	}
	task.Sleep(p.node.Clock, d, ctx.Done())
}

// uncommittedError returns the reason why a wait for a commit failed.
func (p *Partition) uncommittedError() error {
	if err := p.checkServing(p.LeaderEpoch()); err != nil {
		return err
	}
	return fmt.Errorf(
		"%w: a quorum has not committed the write to partition %s yet; retry the request", ErrStorage,
		p.Name())
}

// highWatermarks returns the high watermarks of both logs.
func (p *Partition) highWatermarks() raftgroup.Ends { return p.watermarks().HighWatermarks }

// awaitCommit waits on a leader until both logs are committed up to ends.
func (p *Partition) awaitCommit(ends raftgroup.Ends, quit <-chan struct{}) (bool, error) {
	return p.await(quit, func() bool {
		return raftgroup.Ends(p.watermarksLocked().HighWatermarks).Covers(ends)
	})
}

// position returns a consistent view of both log end offsets and the proposed bounds.
func (p *Partition) position() raftgroup.Position {
	p.mu.Lock()
	defer p.mu.Unlock()
	s := &p.mu.bounds
	if !p.isLeader.Load() { // A Raft group is adopting the logs of a former single node.
		s.proposed.Start = max(p.log.Start(), s.proposed.Tier.Start)
	}
	s.proposed.UnpropagatedFrom = p.resumeOffsetLocked()
	s.proposed.HasUnpropagated = s.proposed.UnpropagatedFrom != staging.MaxOffset
	s.proposed.AppendTimes = p.mu.appendTimes
	s.proposed.AppendedBy = p.appendedByLocked(s.proposed.AppendedBy)
	var buf [256]byte
	if text := s.proposed.Append(buf[:0]); string(text) != s.proposedText {
		s.proposedText = string(text)
	}
	return raftgroup.Position{Ends: p.endsLocked(), Bounds: s.proposedText}
}

// idLeewayMs is the granularity of Bounds.AppendedBy. A lagging replica may remember a message ID
// this much longer than the leader. The bounds of a partition with message IDs change at this
// interval.
const idLeewayMs = 1000

// appendedByLocked returns an upper bound on the append times of all message IDs. It returns the
// previous bound, before, while that is still valid.
func (p *Partition) appendedByLocked(before clock.UnixMs) clock.UnixMs {
	if p.mu.idsFrom[progress.PartitionLog] == producers.NoIDs {
		return 0
	}
	if now := max(clock.ToMs(p.node.Clock.Now()), p.ids.Stats().LatestMs); now > before {
		return now + idLeewayMs
	}
	return before
}

// proposeBounds changes the leader's bounds and has them replicated. It fails if the leader epoch
// has ended.
func (p *Partition) proposeBounds(epoch batch.LeaderEpoch, change func(b *bounds.Bounds)) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if err := p.checkWritableInLocked(epoch); err != nil {
		return err
	}
	change(&p.mu.bounds.proposed)
	p.publishBoundsLocked()
	return nil
}

// publishBoundsLocked asks the Raft group for a new entry, which will carry the current bounds.
func (p *Partition) publishBoundsLocked() {
	if p.isReplica() && p.isLeader.Load() {
		p.group().NotifyAppended(p.id(), 0)
	}
}

// committedBounds returns the latest committed bounds.
func (p *Partition) committedBounds() bounds.Bounds {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.bounds.committed
}

// commitBoundsLocked installs committed bounds. After a restart they may be older than bounds that
// the partition has already acted on. text is empty if a forced recovery has started from a member
// that knew no bounds. The current bounds then stay until the new leader sends its own.
func (p *Partition) commitBoundsLocked(text string) error {
	s := &p.mu.bounds
	if text == "" || text == s.committedText {
		return nil
	}
	b, err := bounds.Read([]byte(text))
	if err != nil {
		return fmt.Errorf("partition %s: %w", p.Name(), err)
	}
	s.committed, s.committedText = b, text
	p.publishTier(b.Tier)
	p.committedStart.Store(int64(b.Start))
	p.committedCount.Store(b.Partitions)
	p.wakeWaitersLocked()
	if !p.isLeader.Load() && b.Start > p.log.Start() {
		p.node.RequestCheckpoint(p)
	}
	return nil
}

// commitAsLeader advances both high watermarks. The partition log goes first, so that a reader who
// sees a committed cancellation also sees any delivery that preceded it.
func (p *Partition) commitAsLeader(at raftgroup.Position) error {
	p.mu.Lock()
	err := p.commitBoundsLocked(at.Bounds)
	reached := p.advanceLocked(progress.PartitionLog, at.Ends[progress.PartitionLog])
	reached = append(reached, p.advanceLocked(progress.Staging, at.Ends[progress.Staging])...)
	p.mu.Unlock()
	p.announce(progress.PartitionLog, reached)
	return err
}

// errNotCheckpointed means that a replica must not remove data yet, because no checkpoint of
// committed state covers that data. The error is transient.
var errNotCheckpointed = errors.New("the data is not committed and checkpointed yet")

// ignoreNotCheckpointed drops errNotCheckpointed. It suits periodic jobs, which retry anyway.
func ignoreNotCheckpointed(err error) error {
	if errors.Is(err, errNotCheckpointed) {
		return nil
	}
	return err
}

// checkpointUpToLocked must succeed before a replica removes data. It checkpoints the committed
// state, and fails unless the checkpoint covers upTo. After a restart the
// Raft group may report a lower commit index than it does now. Recovery starts from the checkpoint
// anyway, and so includes the settlements and record states that replace the removed data. The
// caller holds work.
func (p *Partition) checkpointUpToLocked(quit <-chan struct{}, upTo raftgroup.Ends) error {
	if err := p.checkpointLocked(quit); err != nil {
		return err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if !raftgroup.Ends(p.mu.checkpointedEnds).Covers(upTo) {
		return errNotCheckpointed
	}
	return nil
}

// checkpointBelowLocked is checkpointUpToLocked for a removal from the partition log below to.
func (p *Partition) checkpointBelowLocked(quit <-chan struct{}, to batch.Offset) error {
	upTo := p.highWatermarks()
	// The watermarks of a replica that has been reset are zero.
	upTo[progress.PartitionLog] = max(upTo[progress.PartitionLog], to)
	err := p.checkpointUpToLocked(quit, upTo)
	if s := p.Schedule(); err == nil && s != nil && s.NeedsLogBelow(to) {
		return errNotCheckpointed
	}
	return err
}

// hasSnapshotFor reports whether the producer snapshot in r covers all batches that the logs have
// dropped.
func (p *Partition) hasSnapshotFor(r *producers.Replay) bool {
	return raftgroup.Ends(r.Snapshot.Ends).Covers(p.droppedBelow())
}

// droppedBelow returns the offsets below which deletion or compaction may have removed batches.
func (p *Partition) droppedBelow() (ends raftgroup.Ends) {
	for kind, l := range p.logs() {
		if l != nil {
			ends[kind] = max(l.Start(), l.GapsBelow())
		}
	}
	return ends
}
