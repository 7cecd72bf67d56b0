package group

import (
	"maps"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

const (
	// termsMax bounds the terms that a state remembers. Who has marks of older ones and does not know
	// them to be committed loses them to a copy.
	termsMax = 256
	// formersMax bounds the former members that it remembers. One that is forgotten is never told
	// that it is out.
	formersMax = 64
)

// State is all that the marks up to an index have come to. It stands for them when they are
// forgotten, and is what a copy goes up to.
type State struct {
	index     Index
	terms     []termStart // oldest first
	members   *pb.ConfState
	formers   []former // oldest first
	positions map[PartitionID]Position
}

// termStart is the first mark of a term.
type termStart struct {
	term  Term
	index Index
}

// former is a member that the change at an index has put out.
type former struct {
	id    MemberID
	index Index
}

// firstState is that of a new group, or of a member that joins, if there are no voters.
func firstState(voters []MemberID) *State {
	s := &State{members: &pb.ConfState{}, positions: map[PartitionID]Position{}}
	for _, id := range slices.Sorted(slices.Values(voters)) {
		s.members.Voters = append(s.members.Voters, uint64(id))
	}
	if len(voters) > 0 {
		s.index, s.terms = 1, []termStart{{term: 1, index: 1}}
	}
	return s
}

// clone returns a state that can be changed by itself. Members are replaced, and never changed.
func (s *State) clone() *State {
	return &State{
		index: s.index, terms: slices.Clone(s.terms), members: s.members,
		formers: slices.Clone(s.formers), positions: maps.Clone(s.positions),
	}
}

// term returns that of the last mark.
func (s *State) term() Term { return s.termAt(s.index) }

// termAt returns the term of a mark, 0 if it is not known.
func (s *State) termAt(i Index) Term {
	for _, t := range slices.Backward(s.terms) {
		if t.index <= i && i <= s.index {
			return t.term
		}
	}
	return 0
}

// apply takes the next mark.
func (s *State) apply(m *mark) {
	if s.term() != m.term() {
		s.terms = appendBounded(s.terms, termStart{m.term(), m.index()}, termsMax)
	}
	s.index = m.index()
	m.moves(s.positions)
	if m.members == nil {
		return
	}
	before := s.all()
	s.members = m.members
	for _, id := range before {
		if !s.has(id) {
			s.formers = appendBounded(s.formers, former{id, s.index}, formersMax)
		}
	}
}

// appendBounded appends to a list, and forgets its oldest items beyond a bound.
func appendBounded[T any](list []T, item T, most int) []T {
	return append(list[max(0, len(list)+1-most):], item)
}

// all returns the members, whether they vote or not, in order.
func (s *State) all() []MemberID {
	m := s.members
	ids := memberIDs(slices.Concat(m.Voters, m.VotersOutgoing, m.Learners, m.LearnersNext))
	return slices.Compact(ids)
}

func (s *State) voters() []MemberID   { return memberIDs(s.members.Voters) }
func (s *State) learners() []MemberID { return memberIDs(s.members.Learners) }
func (s *State) has(id MemberID) bool { return slices.Contains(s.all(), id) }

// isJoint says that both the old voters and the new ones decide.
func (s *State) isJoint() bool { return len(s.members.VotersOutgoing) > 0 }

// putOutAt returns the index of the change that has put a member out.
func (s *State) putOutAt(id MemberID) (Index, bool) {
	i := slices.IndexFunc(s.formers, func(f former) bool { return f.id == id })
	if i < 0 {
		return 0, false
	}
	return s.formers[i].index, true
}

func memberIDs(ids []uint64) []MemberID {
	out := make([]MemberID, len(ids))
	for i, id := range ids {
		out[i] = MemberID(id)
	}
	slices.Sort(out)
	return out
}

func (s *State) appendTo(p []byte) []byte {
	p = appendNumbers(p, uint64(s.index), uint64(len(s.terms)))
	for _, t := range s.terms {
		p = appendNumbers(p, uint64(t.term), uint64(t.index))
	}
	for _, ids := range s.memberLists() {
		p = appendNumbers(appendNumbers(p, uint64(len(*ids))), *ids...)
	}
	p = appendNumbers(p, uint64(len(s.formers)))
	for _, f := range s.formers {
		p = appendNumbers(p, uint64(f.id), uint64(f.index))
	}
	p = appendNumbers(p, uint64(len(s.positions)))
	for _, id := range slices.Sorted(maps.Keys(s.positions)) {
		at := s.positions[id]
		p = appendText(appendNumbers(p, uint64(id), uint64(at.Ends[0]), uint64(at.Ends[1])), at.Bounds)
	}
	return p
}

func (s *State) memberLists() []*[]uint64 {
	m := s.members
	return []*[]uint64{&m.Voters, &m.VotersOutgoing, &m.Learners, &m.LearnersNext}
}

func readState(d *reader) *State {
	s := firstState(nil)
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
		s.formers = append(s.formers, former{MemberID(d.number()), Index(d.number())})
	}
	for range d.count() {
		id := PartitionID(d.number())
		s.positions[id] = Position{Ends: Ends{d.offset(), d.offset()}, Bounds: string(d.text())}
	}
	return s
}
