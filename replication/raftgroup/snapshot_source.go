package raftgroup

import (
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/bufpool"
	"github.com/chronosdb/chronosdb/log/batch"
)

// This file is the leader's side of a snapshot transfer, by which a member catches up when the Raft
// entries that it lacks have been compacted. A staging log holds a partition's scheduled records
// until they are due. Conditions are ordered: Healthy < NotServing < DiskFull < ClockSkewed <
// Copying < Corrupt < StaleDisk < Removed.

// isSourceFor reports whether this member can serve a snapshot transfer as the leader of term t. If
// so, it records that the transfer is still active.
func (g *Group) isSourceFor(requester MemberID, t Term) bool {
	if !g.isLeader() || Term(g.raft.BasicStatus().GetTerm()) != t || g.condition() >= Copying {
		return false
	}
	g.peer(requester).copyingUntil = g.now + silenceTicks
	return true
}

// handleSnapshotRequest responds with a Raft snapshot at the applied index. An older snapshot might
// not list the requester as a member.
func (g *Group) handleSnapshotRequest(requester MemberID, req *SnapshotRequest) error {
	l := &g.marks
	switch {
	case !g.isSourceFor(requester, req.Term):
		return nil
	case req.Committed <= l.applied.index:
		g.send(requester, &SnapshotResponse{Serial: req.Serial, Snapshot: l.applied.clone()})
	case !g.isIdle():
		return errLater
	case req.Committed > l.commit && req.Committed <= l.last():
		// A previous leader gave the requester a commit index that this leader has not reached, and may
		// be unable to reach without the requester. Raft accepts an external commit index only on
		// restart.
		l.commit, g.needsHeader = req.Committed, true
		return g.restartRaft()
	}
	return nil
}

// handleChunkRequest responds with the next batches of a partition, as far as the throttles admit.
func (g *Group) handleChunkRequest(requester MemberID, req *ChunkRequest) error {
	if !g.isSourceFor(requester, req.Term) {
		return nil
	}
	served, chunk := &g.peer(requester).served, &Chunk{Serial: req.Serial}
	maxBytes := g.o.MessageBytes
	if req.IsPaced {
		chunk.Pace, maxBytes = g.paceAsSource(requester, req.Allowance)
		if chunk.Pace.IsHeld {
			g.send(requester, chunk)
			return nil
		}
	}
	if !req.isProbe() { // A paused copy must not keep this member from freeing space by compaction.
		served.until = g.now + silenceTicks
	}
	if !req.isProbe() && (served.partition != req.Partition || served.from != req.From) {
		served.partition, served.from = req.Partition, req.From
		if !g.isEstablished() {
			// The leader's first commit may depend on this transfer, which a new term would set back. Count
			// the transfer as progress so that the leader does not step down.
			g.leader.progressAt = g.now
		}
	}
	r, err := g.replica(req.Partition)
	if err != nil {
		return err
	}
	buffer, err := readChunkBatches(chunk, r, req, maxBytes)
	defer buffer.Release()
	if err != nil {
		return err
	}
	for _, kind := range kinds {
		chunk.Logs[kind], err = describe(r.Log(kind))
		if err != nil {
			return err
		}
	}
	if len(chunk.Batches) == 0 {
		chunk.Snapshot, err = r.Snapshot()
		if err != nil {
			return err
		}
	}
	g.sendLimiter().Moved(&served.place, chunk.size())
	g.send(requester, chunk, buffer)
	return nil
}

// readChunkBatches reads the next batches of a request into chunk, staging log first. It reads at
// least one batch, if there is any. The caller releases the pooled buffer, which may be nil.
func readChunkBatches(
	chunk *Chunk, r Replica, req *ChunkRequest, maxBytes int,
) (buffer *bufpool.Ref, err error) {
	for _, kind := range kinds {
		l := r.Log(kind)
		if l == nil || err != nil || len(chunk.Batches) > 0 || req.From[kind] >= req.To[kind] {
			continue
		}
		if req.From[kind] < l.Start() {
			maxBytes = 1 // The requester will probably empty its log, and discard this chunk.
		}
		buffer.Release()
		buf := bufpool.Get(int(min(int64(maxBytes), l.Size())))
		buffer, chunk.Kind = bufpool.NewRef(buf), kind
		chunk.Batches, err = l.Read(buf[:0], log.ReadRequest{
			From: max(req.From[kind], l.Start()), Bound: req.To[kind], MaxBytes: maxBytes, MinOne: true,
		})
	}
	return buffer, err
}

// size returns the bytes that the chunk is charged.
func (c *Chunk) size() int64 { return int64(len(c.Batches) + len(c.Snapshot.Data)) }

// describe returns the offsets below which l has deleted or compacted data. l may be nil.
func describe(l *log.Log) (s SourceLog, err error) {
	if l == nil {
		return s, nil
	}
	s = SourceLog{Rewrites: l.Rewrites(), Start: l.Start(), GapsBelow: l.GapsBelow()}
	s.First = s.Start
	if s.Start > 0 { // DeleteRecords may have moved the start offset into a batch.
		err = l.Headers(s.Start, s.Start+1, func(h batch.Batch, _ int) error {
			s.First = min(s.First, h.BaseOffset())
			return nil
		})
	}
	return s, err
}

func (s SourceLog) droppedBelow() Offset { return max(s.Start, s.GapsBelow) }

// dropped returns the offsets below which the source's logs may lack records.
func (c *Chunk) dropped() Ends { return Ends{c.Logs[0].droppedBelow(), c.Logs[1].droppedBelow()} }
