package partition

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/bufpool"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/bounds"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// A follower's logs contain every batch that the leader has sent, committed or not. The follower
// derives its other state from the committed batches only, with the same code that recovery uses.
// This file updates the producer state, the transactions and the message IDs at each commit. The
// schedule tails the logs by itself.

// followerState tracks how far a follower has applied its logs. The mutex of Partition.following
// guards it.
type followerState struct {
	replay *producers.Replay // nil while the replica waits for a snapshot transfer
	// at holds the offsets up to which the logs are applied. They equal the high watermarks, unless an
	// error interrupted the last commit.
	at raftgroup.Ends
	// idsAt holds the offsets up to which the message IDs are known. They can be ahead of at, because
	// the schedule index persists message IDs separately.
	idsAt raftgroup.Ends
	// appendedBy is Bounds.AppendedBy of the commit that is being applied: the latest time at which
	// its batches can have been appended.
	appendedBy clock.UnixMs
	// headers caches the headers of uncommitted batches of the partition log. Reading them back from
	// the log would be a third of a follower's work.
	headers []byte
}

// cachedHeaderBytesMax bounds followerState.headers. Further headers are read from the log.
const cachedHeaderBytesMax = 16 * batch.HeaderBytes

// cacheHeaders saves the headers of batches that were appended to the partition log.
func (p *Partition) cacheHeaders(batches []byte) {
	p.following.Lock()
	defer p.following.Unlock()
	f := &p.following.followerState
	for len(batches) > 0 && len(f.headers) < cachedHeaderBytesMax {
		f.headers = append(f.headers, batches[:batch.HeaderBytes]...)
		batches = batches[batch.Batch(batches).Length():]
	}
}

// applyCachedHeaders applies the cached headers below an offset, up to the first gap.
func (p *Partition) applyCachedHeaders(to batch.Offset, now clock.UnixMs) (err error) {
	f, n := &p.following.followerState, 0
	for ; n < len(f.headers) && err == nil; n += batch.HeaderBytes {
		h := batch.Batch(f.headers[n:][:batch.HeaderBytes])
		if h.BaseOffset() >= to {
			break
		}
		if h.BaseOffset() == f.at[progress.PartitionLog] {
			err = p.applyBatch(progress.PartitionLog, h, now)
		}
	}
	f.headers = append(f.headers[:0], f.headers[n:]...)
	return err
}

// openAsFollower completes Open for a replica. It restores the state of the producer snapshot,
// which covers only committed batches. The Raft group reports later commits. If the logs have
// dropped batches that no snapshot covers, the replica stays blank (without derived state) until a
// snapshot transfer.
func (p *Partition) openAsFollower(r *producers.Replay, stagingLog *log.Log, spec *Spec) error {
	p.mu.producerState = producers.NewReplay().State
	p.mu.idsFrom = r.IDsFrom
	err := p.openIDs()
	if err == nil {
		err = p.joinGroupCommit(stagingLog, spec)
	}
	if err != nil {
		return err
	}
	if p.hasSnapshotFor(r) {
		err = p.rebuildFollowerState(r, r.Snapshot.Ends, false)
	} else if spec.IsOnlyReplica {
		err = p.lostSnapshot() // A blank replica would stop all partitions of its Raft group.
	} else {
		err = p.openAborted(0)
	}
	if err != nil {
		p.participant.Leave()
		if s := p.staging.Load(); s != nil {
			s.participant.Leave()
		}
	}
	return err
}

// rebuildFollowerState restores the producer snapshot in r, and applies the logs up to the
// committed offsets to. knowsIDs is set if the message IDs are already correct. The caller holds
// work, or is opening the partition.
func (p *Partition) rebuildFollowerState(
	r *producers.Replay, to raftgroup.Ends, knowsIDs bool,
) error {
	p.following.Lock()
	defer p.following.Unlock()
	p.rebuildSeq.Add(1)
	defer p.rebuildSeq.Add(1)
	f, logs := &p.following.followerState, p.logs()
	if err := p.openAborted(r.Snapshot.AbortedEnd); err != nil {
		return err
	}
	p.mu.Lock()
	p.mu.producerState, p.mu.unstable = r.State, progress.Unstable{}
	p.mu.lastDeliveryMs, p.mu.checkpointedEnds = r.LastDeliveryMs, r.Snapshot.Ends
	for _, first := range r.State.OpenTransactions() {
		p.mu.unstable.Begin(first)
	}
	if !knowsIDs {
		p.mu.appendTimes = r.Snapshot.AppendTimes
	}
	p.mu.Unlock()
	*f = followerState{replay: r, at: r.Snapshot.Ends, idsAt: to}
	if !knowsIDs {
		if err := p.recoverIDs(r, logs[progress.Staging], dedup.Ends(to)); err != nil {
			return err
		}
		known, _ := p.ids.SavedEnds()
		f.idsAt = raftgroup.Ends{max(to[0], known[0]), max(to[1], known[1])}
	}
	s := p.staging.Load()
	if s != nil {
		if err := p.replayTxnStaged(s.log, r.TxnStagedFrom, f.at[progress.Staging]); err != nil {
			return err
		}
	}
	if err := p.applyCommitted(to); err != nil || s == nil {
		return err
	}
	return s.schedule.Follow(to[progress.Staging], to[progress.PartitionLog])
}

// commitAsFollower advances both high watermarks and applies the newly committed batches.
func (p *Partition) commitAsFollower(at raftgroup.Position) error {
	p.following.Lock()
	defer p.following.Unlock()
	f := &p.following.followerState
	if f.replay == nil {
		return nil
	}
	if err := p.applyAppendTimes(at.Bounds); err != nil {
		return err
	}
	if at.Ends[progress.PartitionLog] > p.HighWatermark() {
		defer p.watchers.WakeAll()
	}
	to := raftgroup.Ends{max(at.Ends[0], f.at[0]), max(at.Ends[1], f.at[1])}
	if err := p.applyCommitted(to); err != nil {
		return p.readError(err)
	}
	if s := p.staging.Load(); s != nil {
		s.schedule.Advance(to[progress.Staging], to[progress.PartitionLog])
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.commitBoundsLocked(at.Bounds)
}

// applyAppendTimes takes the leader's append times from the encoded bounds, before the committed
// batches are applied. Those batches may be days old and carry no append time, which is needed to
// expire their message IDs. The caller holds following.
func (p *Partition) applyAppendTimes(text string) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	b := p.mu.bounds.committed
	if text != "" && text != p.mu.bounds.committedText {
		if b, err = bounds.Read([]byte(text)); err != nil {
			return fmt.Errorf("partition %s: %w", p.Name(), err)
		}
		if len(b.AppendTimes) > 0 {
			p.mu.appendTimes = b.AppendTimes
		}
	}
	p.following.appendedBy = b.AppendedBy
	return nil
}

// applyCommitted applies both logs up to the offsets of one Raft entry. It may be retried after an
// error. The caller holds following.
func (p *Partition) applyCommitted(to raftgroup.Ends) error {
	const partitionLog, staged = progress.PartitionLog, progress.Staging
	f := &p.following.followerState
	now := clock.ToMs(p.node.Clock.Now())
	err := p.applyCachedHeaders(to[partitionLog], now)
	if err == nil && f.at[partitionLog] < to[partitionLog] {
		err = p.log.Headers(f.at[partitionLog], to[partitionLog], func(h batch.Batch, _ int) error {
			return p.applyBatch(partitionLog, h, now)
		})
	}
	if err != nil {
		return fmt.Errorf("apply the log of partition %s: %w", p.Name(), err)
	}
	if f.at[staged] < to[staged] {
		// Read complete batches, because the header of a staged batch does not show whether it has
		// message IDs.
		err := p.logOf(staged).Batches(f.at[staged], to[staged], func(b batch.Batch) error {
			return p.applyBatch(staged, b, now)
		})
		if err != nil {
			return fmt.Errorf("apply the staging log of partition %s: %w", p.Name(), err)
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	f.replay.Sort()
	p.mu.lastDeliveryMs = f.replay.LastDeliveryMs
	p.mu.unstable.Advance(to[partitionLog])
	p.firstUnstable.Store(int64(p.mu.unstable.First()))
	p.hw[partitionLog].Store(int64(to[partitionLog]))
	p.hw[staged].Store(int64(to[staged]))
	if invariant.Enabled {
		p.checkInvariants()
	}
	return nil
}

// applyBatch applies the next committed batch of a log. For the partition log, b is only the
// header.
func (p *Partition) applyBatch(
	kind progress.LogKind, b batch.Batch, now clock.UnixMs,
) (err error) {
	f, end := &p.following.followerState, b.LastOffset()+1
	hasNewIDs := end > f.idsAt[kind] && (kind == progress.Staging || b.HasMessageIDs())
	if kind == progress.PartitionLog && b.Count() > 0 && (hasNewIDs || b.IsControl()) {
		buffer := bufpool.Get(b.Length())
		defer bufpool.NewRef(buffer).Release()
		if b, err = readFullBatch(p.log, buffer[:0], b); err != nil {
			return err
		}
	}
	if hasNewIDs && b.Count() > 0 {
		if err := p.applyMessageIDs(kind, b); err != nil {
			return err
		}
	}
	if s := p.Schedule(); s != nil && kind == progress.Staging && staging.MayPause(b) {
		s.ExpectPause(end)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	f.replay.ApplyCommitted(kind, b, now)
	f.at[kind] = end
	if end <= f.idsAt[kind] {
		// The schedule index already has the batch's message IDs, but the producer snapshot may predate
		// the first of them.
		p.mu.idsFrom[kind] = min(p.mu.idsFrom[kind], f.replay.IDsFrom[kind])
	}
	switch {
	case kind == progress.Staging:
		p.mu.producerState.TxnStaged.Add(b, 0)
	case b.IsTransactional() && b.Count() > 0:
		unsaved, err := p.replayTransactional(b)
		if unsaved >= abortedUnsavedMax {
			p.requestCheckpointLocked()
		}
		return err
	}
	return nil
}

// applyMessageIDs records the message IDs of a batch, as the leader did. It includes IDs that
// appear to have expired, because a commit can arrive before the config change that extends their
// TTL.
func (p *Partition) applyMessageIDs(kind progress.LogKind, b batch.Batch) error {
	f, end, isFull := &p.following.followerState, b.LastOffset()+1, false
	p.mu.Lock()
	sc := idScanner{times: p.idTimesLocked(), found: p.mu.idsFrom}
	p.mu.Unlock()
	if f.appendedBy != 0 && kind == progress.PartitionLog {
		sc.times.now = min(sc.times.now, f.appendedBy)
	}
	sc.onID = func(id []byte, appended clock.UnixMs) error {
		one := []string{string(batch.WithoutQuotes(id))}
		if isOld, err := p.isOldAppend(kind, b, one[0], appended); isOld || err != nil {
			return err
		}
		isFull = p.ids.Add(one, dedup.Log(kind), end, appended) || isFull
		return nil
	}
	scan := sc.scanPartitionLog
	if kind == progress.Staging {
		scan = sc.scanStaging
	}
	if err := scan(b); err != nil {
		return err
	}
	p.mu.Lock()
	p.mu.idsFrom[kind] = min(p.mu.idsFrom[kind], sc.found[kind])
	p.mu.Unlock()
	if !isFull {
		return nil
	}
	// Save synchronously. After a snapshot transfer the IDs may not fit into memory, so this cannot
	// wait for the node's background worker.
	sealed := dedup.Ends(f.at)
	sealed[kind] = end
	p.ids.Seal(sealed)
	return p.ids.Save(sealed)
}

// isOldAppend reports whether b must leave the timestamp of a message ID unchanged, because a later
// record may have reused the ID. This can happen because the staging log is applied after the
// partition log. Batches that only preserve the IDs of deleted records are always old: the follower
// knows those IDs from the records themselves, or from the checkpoint that preceded the deletion.
func (p *Partition) isOldAppend(
	kind progress.LogKind, b batch.Batch, id string, appended clock.UnixMs,
) (bool, error) {
	switch {
	case kind == progress.PartitionLog:
		return false, nil
	case b.Kind() == batch.KindMessageIDs:
		return true, nil
	}
	return p.ids.HasLater(id, appended)
}
