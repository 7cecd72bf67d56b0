package raftgroup

import (
	"maps"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// A mark is a Raft entry that holds the new end offsets of some partitions, but not their batches.
// A position is a partition's end offsets plus its bounds, such as the log start offset.

// marks is the in-memory Raft log and implements raft.Storage. It consists of a base snapshot and
// all entries after it, so the Raft log on disk is read only at startup. It maintains base.index <=
// applied.index <= last().
type marks struct {
	base    *RaftSnapshot // replaces the compacted marks
	list    []*mark       // the marks after base
	applied *RaftSnapshot
	newest  map[PartitionID]Position // positions as of the last mark
	size    int                      // sum of mark.raftLogBytes over list

	term   Term
	vote   MemberID
	commit Index

	// sendBudget returns how many more bytes may be sent to a follower, which is identified by next,
	// the Raft index of the next entry that it needs. It is Group.sendBudget.
	sendBudget func(next Index) int64
}

// resetTo discards all marks and makes s the base.
func (l *marks) resetTo(s *RaftSnapshot) {
	l.base, l.applied, l.newest = s.clone(), s.clone(), maps.Clone(s.positions)
	l.list, l.size = nil, 0
	l.commit = s.index
}

func (l *marks) last() Index { return l.base.index + Index(len(l.list)) }

// at returns the mark at index i, which must be in the list.
func (l *marks) at(i Index) *mark { return l.list[i-l.base.index-1] }

// after returns the marks after index i, which must not be below the base.
func (l *marks) after(i Index) []*mark { return l.list[i-l.base.index:] }

// has reports whether the mark or base at index i has term t.
func (l *marks) has(i Index, t Term) bool {
	found, err := l.Term(uint64(i))
	return err == nil && Term(found) == t
}

// termOf returns the term of the mark or base at index i, or 0 if i is out of range.
func (l *marks) termOf(i Index) Term {
	term, _ := l.Term(uint64(i))
	return Term(term)
}

func (l *marks) idOf(i Index) EntryID { return EntryID{l.termOf(i), i} }

func (l *marks) add(m *mark) {
	l.list = append(l.list, m)
	l.size += m.raftLogBytes()
	m.applyTo(l.newest)
}

// truncate drops the marks after keep. None of them may have been applied.
func (l *marks) truncate(keep Index) {
	for _, m := range l.after(keep) {
		l.size -= m.raftLogBytes()
	}
	l.list = slices.Clip(l.list[:keep-l.base.index])
	l.newest = maps.Clone(l.applied.positions)
	for _, m := range l.after(l.applied.index) {
		m.applyTo(l.newest)
	}
}

// snapshotAt returns the snapshot at index i, which must have been applied.
func (l *marks) snapshotAt(i Index) *RaftSnapshot {
	s := l.base.clone()
	for _, m := range l.list[:i-l.base.index] {
		s.apply(m)
	}
	return s
}

// compact makes a result of snapshotAt the base and drops the marks that it covers.
func (l *marks) compact(base *RaftSnapshot) {
	n := base.index - l.base.index
	for _, m := range l.list[:n] {
		l.size -= m.raftLogBytes()
	}
	l.base, l.list = base, slices.Clone(l.list[n:])
}

// InitialState implements raft.Storage. It returns the applied configuration, which Raft uses for
// elections until the later membership changes have been applied again.
func (l *marks) InitialState() (*pb.HardState, *pb.ConfState, error) {
	hard := &pb.HardState{
		Term: new(uint64(l.term)), Vote: new(uint64(l.vote)), Commit: new(uint64(l.commit)),
	}
	return hard, l.applied.members, nil
}

// Entries implements raft.Storage. Both a mark's own size and that of its batches count toward
// maxSize, because they are sent in one message.
func (l *marks) Entries(lo, hi, maxSize uint64) ([]*pb.Entry, error) {
	if Index(lo) <= l.base.index {
		return nil, raft.ErrCompacted
	}
	// Raft passes a size only when it reads for a follower. Given no entries, it sends none.
	if maxSize != math.MaxUint64 {
		if maxSize = min(maxSize, uint64(l.sendBudget(Index(lo)))); maxSize == 0 {
			return nil, nil
		}
	}
	var entries []*pb.Entry
	size := uint64(0)
	for _, m := range l.after(Index(lo) - 1)[:hi-lo] {
		size += uint64(m.batchBytes) + uint64(m.raftLogBytes())
		if size > maxSize && len(entries) > 0 {
			break
		}
		entries = append(entries, m.entry)
	}
	return entries, nil
}

// Term implements raft.Storage.
func (l *marks) Term(i uint64) (uint64, error) {
	switch i := Index(i); {
	case i < l.base.index:
		return 0, raft.ErrCompacted
	case i == l.base.index:
		return uint64(l.base.term()), nil
	case i > l.last():
		return 0, raft.ErrUnavailable
	default:
		return uint64(l.at(i).term()), nil
	}
}

// LastIndex implements raft.Storage.
func (l *marks) LastIndex() (uint64, error) { return uint64(l.last()), nil }

// FirstIndex implements raft.Storage.
func (l *marks) FirstIndex() (uint64, error) { return uint64(l.base.index) + 1, nil }

// Snapshot implements raft.Storage. The result has no data, and only prompts a follower to start a
// snapshot transfer.
func (l *marks) Snapshot() (*pb.Snapshot, error) {
	return &pb.Snapshot{Metadata: &pb.SnapshotMetadata{
		Index: new(uint64(l.applied.index)), Term: new(uint64(l.applied.term())),
		ConfState: l.applied.members,
	}}, nil
}
