package raftgroup

import "maps"

// This file compacts the Raft log. A mark is a Raft entry that holds the new end offsets of some
// partitions, but not their batches.

// compactMarks replaces the oldest marks with a Raft snapshot. It drops marks whose batches can no
// longer be sent, and the older half of all marks once they exceed Options.MarkBytes. A follower
// that lacks one of the dropped marks catches up by a snapshot transfer.
func (g *Group) compactMarks() error {
	l := &g.marks
	to := max(g.compactionIndex(), g.lastDropped())
	if g.mailbox.rewrites.Swap(false) {
		if err := g.raftLog.Roll(); err != nil {
			return g.handleLogError(err)
		}
		to = l.applied.index
	} else if to <= l.base.index {
		return nil
	}
	r := g.newRecord()
	r.base = l.snapshotAt(to)
	isDeleted := func(id PartitionID, _ Position) bool { return g.o.Host.IsDeleted(id) }
	maps.DeleteFunc(r.base.positions, isDeleted)
	maps.DeleteFunc(l.applied.positions, isDeleted)
	maps.DeleteFunc(l.newest, isDeleted)
	start := g.raftLog.End()
	if err := g.writeAhead(r); err != nil {
		return g.handleLogError(err)
	}
	l.compact(r.base)
	g.needsCompaction = false
	if len(l.list) > 0 {
		start = l.list[0].offset
	}
	g.write.onDurable = func() error { return g.trimRaftLog(start) }
	return nil
}

// compactionIndex returns the index up to which marks must be compacted to shrink them to half of
// Options.MarkBytes. It returns 0 if they are within the limit or that index is not applied yet.
// After RewriteRaftLog it returns the applied index.
func (g *Group) compactionIndex() (end Index) {
	l := &g.marks
	if g.mailbox.rewrites.Load() {
		return l.applied.index
	}
	if l.size <= g.o.MarkBytes {
		return 0
	}
	for size, i := l.size, 0; size > g.o.MarkBytes/2; i++ {
		size, end = size-l.list[i].raftLogBytes(), l.list[i].index()
	}
	if end > l.applied.index {
		return 0
	}
	return end
}

// lastDropped returns the last applied mark whose batches have been deleted or compacted, or 0. It
// searches only after a follower has needed such a mark.
func (g *Group) lastDropped() Index {
	l := &g.marks
	for i := l.applied.index; g.needsCompaction && i > l.base.index; i-- {
		for _, s := range l.at(i).deltas {
			r := g.o.Host.Replica(s.partition)
			for _, kind := range kinds {
				if r != nil && s.from[kind] < min(s.to[kind], droppedBelow(r.Log(kind))) {
					return i
				}
			}
		}
	}
	g.needsCompaction = false
	return 0
}

// trimRaftLog deletes the Raft log records below the offset start and advances the log's recovery
// point, so that the next startup verifies only newer records.
func (g *Group) trimRaftLog(start Offset) error {
	if err := g.raftLog.AdvanceStart(start); err != nil {
		return g.handleLogError(err)
	}
	return g.handleLogError(g.raftLog.Checkpoint())
}
