package raftgroup

import (
	"cmp"
	"fmt"
	"slices"

	"go.etcd.io/raft/v3"

	"github.com/chronosdb/chronosdb/log/base/invariant"
)

// This file asserts the safety rules that a member's own state can show. A release build omits it.
// A mark is a Raft entry that holds the new end offsets of some partitions, but not their batches.

// checkedState is what the previous checkInvariants saw. It stays zero in a release build.
type checkedState struct {
	vote            ballot
	durableTerm     Term
	commit, applied Index
	fault           Condition
	seal            Attempt
	leads           bool
	ledTerm         Term
	ends            map[PartitionID]Ends // as of applied
}

// allowForcedRecovery forgets what a step of a forced recovery may take back: the vote, the fault
// and the committed history. The terms must still not decrease.
func (c *checkedState) allowForcedRecovery() {
	*c = checkedState{vote: ballot{term: c.vote.term}, durableTerm: c.durableTerm, ledTerm: c.ledTerm}
}

// checkInvariants panics if the member's state breaks a safety rule. It runs after each advance
// that has succeeded, because a fatal error may interrupt a step.
func (g *Group) checkInvariants() {
	s, l := g.raft.BasicStatus(), &g.marks
	g.checkIndexes(&s)
	g.checkTerms(&s)
	g.checkRole(&s)
	g.checkCommittedEnds()
	checkOrder(g, "the previous fault", g.checked.fault, "the fault", g.health.fault)
	g.checked = checkedState{
		vote: ballot{l.term, l.vote}, durableTerm: g.durableVote.term,
		commit: l.commit, applied: l.applied.index, fault: g.health.fault, seal: g.regroup.seal,
		leads: g.leader.leads, ledTerm: g.leader.term, ends: g.checked.ends,
	}
}

func (g *Group) checkIndexes(s *raft.BasicStatus) {
	l, applied := &g.marks, g.marks.applied.index
	checkOrder(g, "the Raft snapshot's index", l.base.index, "the applied index", applied)
	checkOrder(g, "the applied index", applied, "the commit index", l.commit)
	checkOrder(g, "the applied index", applied, "the durable index", g.durable)
	checkOrder(g, "the commit index", l.commit, "the last index", l.last())
	checkOrder(g, "the durable index", g.durable, "the last index", l.last())
	checkOrder(g, "the durable commit index", g.durableCommit, "the commit index", l.commit)
	checkOrder(g, "the previous commit index", g.checked.commit, "the commit index", l.commit)
	checkOrder(g, "the previous applied index", g.checked.applied, "the applied index", applied)
	// Raft may lag in what is applied, and the marks in what is committed, but not the reverse.
	checkOrder(g, "Raft's applied index", Index(s.Applied), "the applied index", applied)
	checkOrder(g, "the commit index", l.commit, "Raft's commit index", Index(s.GetCommit()))
	if g.write == nil {
		unsynced := g.raftLog.End() - g.raftLog.FlushedEnd()
		checkOrder(g, "the count of unsynced Raft log records", unsynced, "the limit", lostRecordsMax-1)
	}
}

func (g *Group) checkTerms(s *raft.BasicStatus) {
	l, before, durable := &g.marks, &g.checked, g.durableVote.term
	checkOrder(g, "the previous term", before.vote.term, "the term", l.term)
	checkOrder(g, "the previous durable term", before.durableTerm, "the durable term", durable)
	checkOrder(g, "the published term", g.Status().Term, "the durable term", durable)
	checkOrder(g, "the durable term", durable, "the term", l.term)
	checkOrder(g, "the term", l.term, "Raft's term", Term(s.GetTerm()))
	checkOrder(g, "the last mark's term", l.termOf(l.last()), "Raft's term", Term(s.GetTerm()))
	hasVoted := before.vote.term == l.term && before.vote.vote != 0
	if hasVoted && l.vote != before.vote.vote {
		g.broken("the vote in term %d is for %d, want %d", l.term, l.vote, before.vote.vote)
	}
}

// checkRole asserts the conditions under which the partitions lead.
func (g *Group) checkRole(s *raft.BasicStatus) {
	before, term := &g.checked, g.leader.term
	checkOrder(g, "the previous leader epoch", before.ledTerm, "the leader epoch", term)
	if !g.leader.leads {
		return
	}
	if !before.leads && term == before.ledTerm {
		g.broken("the partitions lead again in term %d, want a later term", term)
	}
	staysSealed := g.isSealed() && g.regroup.seal == before.seal
	if staysSealed && term != before.ledTerm {
		g.broken("the partitions began to lead in term %d under seal %d, want no seal", term, before.seal)
	}
	// A leader that applies its own removal is a follower at once. Its partitions resign when the
	// write in flight has finished.
	isVoter := slices.Contains(g.marks.applied.members.Voters, uint64(g.o.ID))
	if isVoter && s.RaftState != raft.StateLeader {
		g.broken("the partitions lead in Raft's state %v, want %v", s.RaftState, raft.StateLeader)
	}
	checkEqual(g, "the leader epoch", term, "Raft's term", Term(s.GetTerm()))
	checkEqual(g, "the leader epoch", term, "the durable term", g.durableVote.term)
	checkEqual(g, "the leader epoch", term, "the last applied term", g.marks.applied.term())
	checkOrder(g, "the leader's condition", g.condition(), "the limit", DiskFull)
	if !g.replicas.areTruncated() {
		g.broken("the partitions lead in term %d with the work %+v, want no truncation", term, g.replicas)
	}
}

// checkCommittedEnds looks only at the marks that were applied since the previous check. It visits
// all partitions only if a Raft snapshot has replaced such marks, which has visited them too.
func (g *Group) checkCommittedEnds() {
	l, before := &g.marks, &g.checked
	if before.ends == nil || before.applied < l.base.index {
		ends := make(map[PartitionID]Ends, len(l.applied.positions))
		for id, at := range l.applied.positions {
			g.checkEnds(id, at.Ends)
			ends[id] = at.Ends
		}
		before.ends = ends
		return
	}
	for _, m := range l.after(before.applied)[:l.applied.index-before.applied] {
		for i := range m.deltas {
			delta := &m.deltas[i]
			g.checkEnds(delta.partition, delta.to)
			before.ends[delta.partition] = delta.to
		}
	}
	// Marks are applied in order, so the newest one was proposed under this configuration. Only its
	// proposer can be sure of that: a follower stays joint if the entry that ends the change was
	// damaged on its way.
	isProposer := l.applied.term() == g.leader.term
	if l.applied.index > before.applied && l.applied.isJoint() && isProposer {
		changed := len(l.at(l.applied.index).deltas)
		checkEqual(g, "the count of partitions in a mark of a joint configuration", changed, "none", 0)
	}
}

// checkEnds exempts deleted partitions, because each member forgets their ends in its own time.
func (g *Group) checkEnds(id PartitionID, ends Ends) {
	if before := g.checked.ends[id]; !ends.Covers(before) && !g.o.Host.IsDeleted(id) {
		g.broken("the committed ends of partition %d are %d, want at least %d", id, ends, before)
	}
}

// checkOrder asserts low <= high. Unlike invariant.Check, it allocates nothing while that holds.
func checkOrder[T cmp.Ordered](g *Group, lowName string, low T, highName string, high T) {
	if low > high {
		g.broken("%s is %v, want at most %s, %v", lowName, low, highName, high)
	}
}

func checkEqual[T comparable](g *Group, name string, got T, wantName string, want T) {
	if got != want {
		g.broken("%s is %v, want %s, %v", name, got, wantName, want)
	}
}

func (g *Group) broken(format string, args ...any) {
	invariant.Unreachable("member %d in %s: %s", g.o.ID, g.o.Dir, fmt.Sprintf(format, args...))
}
