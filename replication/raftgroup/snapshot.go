package raftgroup

import (
	"maps"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A mark is a Raft entry that holds the new end offsets of some partitions, but not their batches.
// A position is a partition's end offsets plus its bounds, such as the log start offset.

const (
	// termsMax limits the term history in a snapshot. The receiver of a snapshot truncates its marks
	// of older terms unless it knows them to be committed.
	termsMax = 256
	// removedKept is how many removed members a snapshot lists, or as many as the Raft group has
	// members if that is more. A member that has dropped off the list never gets a RemovalNotice.
	removedKept = 64
)

// RaftSnapshot is the result of applying all marks up to an index: the membership, and each
// partition's end offsets and bounds. It replaces compacted marks. It contains no records, so the
// receiver of a snapshot transfer fetches the batches up to those offsets separately.
type RaftSnapshot struct {
	index     Index
	terms     []termStart // oldest first
	members   *pb.ConfState
	removed   []removedMember // oldest first
	positions map[PartitionID]Position
}

// termStart identifies a Raft entry by term and index: the first entry of a term or, in
// leaderState.change, a proposed membership change.
type termStart struct {
	term  Term
	index Index
}

// removedMember is a member and the index of the change that removed it.
type removedMember struct {
	id    MemberID
	index Index
}

// initialSnapshot returns the snapshot of a new Raft group. Without voters it returns the empty
// snapshot of a joining member.
func initialSnapshot(voters []MemberID) *RaftSnapshot {
	s := &RaftSnapshot{members: &pb.ConfState{}, positions: map[PartitionID]Position{}}
	for _, id := range slices.Sorted(slices.Values(voters)) {
		s.members.Voters = append(s.members.Voters, uint64(id))
	}
	if len(voters) > 0 {
		s.index, s.terms = 1, []termStart{{term: 1, index: 1}}
	}
	return s
}

// clone returns an independent copy. It shares members, which is never modified in place.
func (s *RaftSnapshot) clone() *RaftSnapshot {
	return &RaftSnapshot{
		index: s.index, terms: slices.Clone(s.terms), members: s.members,
		removed: slices.Clone(s.removed), positions: maps.Clone(s.positions),
	}
}

// term returns the term of the last mark that the snapshot covers.
func (s *RaftSnapshot) term() Term { return s.termAt(s.index) }

// termAt returns the term of index i, or 0 if it is unknown.
func (s *RaftSnapshot) termAt(i Index) Term {
	for _, t := range slices.Backward(s.terms) {
		if t.index <= i && i <= s.index {
			return t.term
		}
	}
	return 0
}

// apply advances the snapshot by the next mark.
func (s *RaftSnapshot) apply(m *mark) {
	if s.term() != m.term() {
		s.terms = appendBounded(s.terms, termStart{m.term(), m.index()}, termsMax)
	}
	s.index = m.index()
	m.applyTo(s.positions)
	if m.members == nil {
		return
	}
	before := s.all()
	s.members = m.members
	for _, id := range before {
		if !s.has(id) {
			s.removed = appendBounded(s.removed, removedMember{id, s.index},
				max(removedKept, len(before)))
		}
	}
}

// appendBounded appends item and drops the oldest items beyond limit.
func appendBounded[T any](list []T, item T, limit int) []T {
	return append(list[max(0, len(list)+1-limit):], item)
}

// all returns the sorted voters and learners.
func (s *RaftSnapshot) all() []MemberID {
	m := s.members
	ids := memberIDs(slices.Concat(m.Voters, m.VotersOutgoing, m.Learners, m.LearnersNext))
	return slices.Compact(ids)
}

func (s *RaftSnapshot) voters() []MemberID   { return memberIDs(s.members.Voters) }
func (s *RaftSnapshot) learners() []MemberID { return memberIDs(s.members.Learners) }

func (s *RaftSnapshot) has(id MemberID) bool {
	return slices.ContainsFunc(s.memberLists(), func(ids *[]uint64) bool {
		return slices.Contains(*ids, uint64(id))
	})
}

// isJoint reports whether the configuration is joint.
func (s *RaftSnapshot) isJoint() bool { return len(s.members.VotersOutgoing) > 0 }

// removedAt returns the index of the change that removed a member.
func (s *RaftSnapshot) removedAt(id MemberID) (Index, bool) {
	i := slices.IndexFunc(s.removed, func(f removedMember) bool { return f.id == id })
	if i < 0 {
		return 0, false
	}
	return s.removed[i].index, true
}

func memberIDs(ids []uint64) []MemberID {
	out := make([]MemberID, len(ids))
	for i, id := range ids {
		out[i] = MemberID(id)
	}
	slices.Sort(out)
	return out
}

func (s *RaftSnapshot) appendTo(p []byte) []byte {
	p = appendNumbers(p, uint64(s.index), uint64(len(s.terms)))
	for _, t := range s.terms {
		p = appendNumbers(p, uint64(t.term), uint64(t.index))
	}
	for _, ids := range s.memberLists() {
		p = appendNumbers(appendNumbers(p, uint64(len(*ids))), *ids...)
	}
	p = appendNumbers(p, uint64(len(s.removed)))
	for _, f := range s.removed {
		p = appendNumbers(p, uint64(f.id), uint64(f.index))
	}
	p = appendNumbers(p, uint64(len(s.positions)))
	for _, id := range slices.Sorted(maps.Keys(s.positions)) {
		at := s.positions[id]
		p = appendText(appendNumbers(p, uint64(id), uint64(at.Ends[0]), uint64(at.Ends[1])), at.Bounds)
	}
	return p
}

func (s *RaftSnapshot) memberLists() []*[]uint64 {
	m := s.members
	return []*[]uint64{&m.Voters, &m.VotersOutgoing, &m.Learners, &m.LearnersNext}
}

func readSnapshot(d *reader) *RaftSnapshot {
	s := initialSnapshot(nil)
	s.index = Index(d.number())
	for range d.count() {
		s.terms = append(s.terms, termStart{Term(d.number()), Index(d.number())})
	}
	for _, ids := range s.memberLists() {
		for range d.count() {
			*ids = append(*ids, d.number())
		}
	}
	for range d.count() {
		s.removed = append(s.removed, removedMember{MemberID(d.number()), Index(d.number())})
	}
	for range d.count() {
		id := PartitionID(d.number())
		s.positions[id] = Position{Ends: Ends{d.offset(), d.offset()}, Bounds: string(d.text())}
	}
	return s
}
