package partition

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// This file has a partition's part in the cut that a backup reads. ../backup/DESIGN.md explains the
// cut.

// CommitHold keeps a node from committing new batches. Appends and syncs continue, but no Raft
// group proposes a mark, and on a single node no high watermark moves. The zero value holds
// nothing.
type CommitHold struct {
	isOn atomic.Bool // written under mu
	mu   struct {
		lockorder.Mutex[lockorder.Leaf]
		owner string // the token of the current hold, or ""
		// deferred has at most one entry for each partition or Raft group. order makes End deterministic.
		deferred map[Resumer]struct{}
		order    []Resumer
	}
}

// Resumer is a partition or a Raft group whose commit can be deferred.
type Resumer interface{ ResumeCommits() }

// Begin starts a hold, which a unique token identifies. It returns false during another hold.
func (h *CommitHold) Begin(token string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.owner != "" {
		return false
	}
	h.mu.owner, h.mu.deferred = token, map[Resumer]struct{}{}
	h.isOn.Store(true)
	return true
}

// End ends a hold, and resumes the commits that it has deferred. It returns false if that hold had
// already ended.
func (h *CommitHold) End(token string) bool {
	h.mu.Lock()
	if h.mu.owner != token {
		h.mu.Unlock()
		return false
	}
	h.isOn.Store(false)
	deferred := h.mu.order
	h.mu.owner, h.mu.deferred, h.mu.order = "", nil, nil
	h.mu.Unlock()
	for _, r := range deferred {
		r.ResumeCommits()
	}
	return true
}

// Defers reports whether r must not commit now. If so, End will resume it.
func (h *CommitHold) Defers(r Resumer) bool {
	if !h.isOn.Load() {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.isOn.Load() {
		return false
	}
	if _, isKnown := h.mu.deferred[r]; !isKnown {
		h.mu.deferred[r], h.mu.order = struct{}{}, append(h.mu.order, r)
	}
	return true
}

// ResumeCommits implements Resumer. It advances the high watermarks of a single node.
func (p *Partition) ResumeCommits() {
	for i, l := range p.logs() {
		if l == nil {
			continue
		}
		p.mu.Lock()
		kind, end := progress.LogKind(i), l.FlushedEnd()
		if p.node.FsyncMode == log.Periodic {
			end = l.End()
		}
		reached := p.advanceLocked(kind, end)
		p.mu.Unlock()
		p.announce(kind, reached)
	}
}

// Frozen is the state of a leader's partition at one moment: both logs, and the producer state at
// their ends. The caller must release it.
type Frozen struct {
	// Logs is indexed by LogKind. An entry is nil if the log has never had a batch.
	Logs [2]*log.Frozen
	// Producers is the producer snapshot, or nil if both logs are.
	Producers []byte
	Partition *Partition
	// Tier describes the records below the partition log. Its Area is empty without tiering.
	Tier tier.State

	epoch     batch.LeaderEpoch
	ends      raftgroup.Ends
	readIndex *raftgroup.ReadIndex
}

// Freeze returns the partition's current state, which may include uncommitted batches. It returns
// nil unless the partition is open and leads. It does no I/O.
func (p *Partition) Freeze() *Frozen {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.checkWritableLocked() != nil {
		return nil
	}
	f := &Frozen{Partition: p, epoch: p.LeaderEpoch(), ends: p.endsLocked(), Tier: p.tierState()}
	if f.ends == (raftgroup.Ends{}) {
		return f
	}
	for kind, l := range p.logs() {
		if f.ends[kind] > 0 {
			f.Logs[kind] = l.Freeze()
		}
	}
	end := f.ends[progress.PartitionLog]
	if l := f.Logs[progress.PartitionLog]; l != nil {
		l.Start = max(l.Start, batch.Offset(p.committedStart.Load()))
	}
	at := producers.SnapshotInfo{
		Ends: f.ends, LastDeliveryMs: p.mu.lastDeliveryMs, IDsFrom: p.mu.idsFrom,
		AbortedEnd:    p.aborted.Load().End(),
		TxnStagedFrom: min(p.mu.producerState.TxnStaged.From(), p.resumeOffsetLocked()),
	}
	if f.HasRemoteRange() {
		// This replica's index may lack transactions with remote records, so a restore must look for
		// markers in the whole log.
		at.AbortedEnd = end
	}
	if at.IDsFrom[progress.PartitionLog] != producers.NoIDs {
		now := max(clock.ToMs(p.node.Clock.Now()), p.ids.Stats().LatestMs)
		at.AppendTimes = slices.Clone(p.mu.appendTimes).Add(end, now, p.config.Load().DedupTTLMs)
	}
	f.Producers = producers.EncodeSnapshot(p.mu.producerState, at)
	return f
}

// HasRemoteRange reports whether some visible records are only in remote storage.
func (f *Frozen) HasRemoteRange() bool {
	l := f.Logs[progress.PartitionLog]
	return l != nil && f.Tier.Area != "" && f.Tier.Start < l.Start
}

// IsTierCurrent reports whether the partition still refers to the objects of Tier.
func (f *Frozen) IsTierCurrent() bool { return f.Partition.tierState() == f.Tier }

// BeginConfirm asks a quorum whether this node still leads. Partitions of one Raft group share the
// request if all begin before any calls Confirm.
func (f *Frozen) BeginConfirm() {
	if p := f.Partition; p.isReplica() && p.checkLeader(f.epoch) == nil {
		f.readIndex = p.group().ReadIndex()
	}
}

// Confirm waits until the frozen batches are committed. It fails unless the node still led in the
// same epoch after BeginConfirm.
func (f *Frozen) Confirm(ctx context.Context) error {
	p := f.Partition
	if f.readIndex != nil && !f.readIndex.IsConfirmed() {
		if err := p.InEpoch(f.epoch).await(ctx, f.readIndex); err != nil {
			return err
		}
	}
	if !p.highWatermarks().Covers(f.ends) {
		if ok, err := p.awaitCommit(f.ends, ctx.Done()); !ok {
			return cmp.Or(err, p.uncommittedError())
		}
	}
	return p.checkServing(f.epoch)
}

// ReadError handles an error from reading one of the logs, as a fetch does: corruption takes the
// partition offline, so that another replica leads.
func (f *Frozen) ReadError(err error) error { return f.Partition.readError(err) }

// KeptBytes returns the disk space that Release would free.
func (f *Frozen) KeptBytes() (bytes int64) {
	for _, l := range f.Logs {
		if l != nil {
			bytes += l.KeptBytes()
		}
	}
	return bytes
}

// Release releases both logs. It may be called twice.
func (f *Frozen) Release() {
	for _, l := range f.Logs {
		if l != nil {
			l.Release()
		}
	}
}
