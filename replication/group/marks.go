package group

import (
	"maps"
	"math"
	"slices"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/chronosdb/chronosdb/log/mutant"
)

// marks is the group's log in memory, as Raft's storage. Its three points are in order: base,
// applied, last.
type marks struct {
	base    *State  // stands for the marks that are forgotten
	list    []*mark // those behind it
	applied *State
	newest  map[PartitionID]Position // as of the last one
	size    int                      // of the list

	term   Term
	vote   MemberID
	commit Index

	// windowRoom limits the bytes in flight to a follower that is behind.
	windowRoom func(next Index) int64
}

// beginWith leaves a state and no marks.
func (l *marks) beginWith(s *State) {
	l.base, l.applied, l.newest = s.clone(), s.clone(), maps.Clone(s.positions)
	l.list, l.size = nil, 0
	l.commit = s.index
}

func (l *marks) last() Index { return l.base.index + Index(len(l.list)) }

// at returns a mark that is there.
func (l *marks) at(i Index) *mark { return l.list[i-l.base.index-1] }

// behind returns the marks behind an index, which is not below the base.
func (l *marks) behind(i Index) []*mark { return l.list[i-l.base.index:] }

// has says whether the mark at an index is there, or is the base, and is of that term.
func (l *marks) has(i Index, t Term) bool {
	found, err := l.Term(uint64(i))
	return err == nil && Term(found) == t
}

// termOf returns the term of a mark that is there, or of the base.
func (l *marks) termOf(i Index) Term {
	term, _ := l.Term(uint64(i))
	return Term(term)
}

func (l *marks) idOf(i Index) EntryID { return EntryID{l.termOf(i), i} }

func (l *marks) add(m *mark) {
	l.list = append(l.list, m)
	l.size += m.size()
	m.moves(l.newest)
}

// cut drops the marks behind an index, of which none is applied.
func (l *marks) cut(keep Index) {
	for _, m := range l.behind(keep) {
		l.size -= m.size()
	}
	l.list = slices.Clip(l.list[:keep-l.base.index])
	l.newest = maps.Clone(l.applied.positions)
	for _, m := range l.behind(l.applied.index) {
		m.moves(l.newest)
	}
}

// stateAt returns what the marks have come to at one that is applied.
func (l *marks) stateAt(i Index) *State {
	s := l.base.clone()
	for _, m := range l.list[:i-l.base.index] {
		s.apply(m)
	}
	return s
}

// forget makes a state of stateAt the base.
func (l *marks) forget(base *State) {
	n := base.index - l.base.index
	for _, m := range l.list[:n] {
		l.size -= m.size()
	}
	l.base, l.list = base, slices.Clone(l.list[n:])
}

// InitialState implements raft.Storage. The members are those that are applied: Raft elects by
// them, and is given the later changes again.
func (l *marks) InitialState() (*pb.HardState, *pb.ConfState, error) {
	hard := &pb.HardState{
		Term: new(uint64(l.term)), Vote: new(uint64(l.vote)), Commit: new(uint64(l.commit)),
	}
	return hard, l.applied.members, nil
}

// Entries implements raft.Storage. It counts the bytes that go with the marks.
func (l *marks) Entries(lo, hi, maxSize uint64) ([]*pb.Entry, error) {
	if Index(lo) <= l.base.index {
		return nil, raft.ErrCompacted
	}
	// Raft passes a size only when it reads for a follower. Given no entries, it sends none.
	if maxSize != math.MaxUint64 {
		if maxSize = min(maxSize, uint64(l.windowRoom(Index(lo)))); maxSize == 0 {
			return nil, nil
		}
	}
	var entries []*pb.Entry
	size := uint64(0)
	for _, m := range l.behind(Index(lo) - 1)[:hi-lo] {
		if !mutant.On(mutant.MessagesByMarks) {
			size += uint64(m.bytes)
		}
		if size += uint64(m.size()); size > maxSize && len(entries) > 0 {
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

// Snapshot implements raft.Storage. It has no data: it only tells a follower to ask for a copy.
func (l *marks) Snapshot() (*pb.Snapshot, error) {
	return &pb.Snapshot{Metadata: &pb.SnapshotMetadata{
		Index: new(uint64(l.applied.index)), Term: new(uint64(l.applied.term())),
		ConfState: l.applied.members,
	}}, nil
}
