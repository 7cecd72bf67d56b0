package raftgroup

import "github.com/chronosdb/chronosdb/log/clock"

// This file combines small appends into fewer marks. A mark is a Raft entry that holds the new end
// offsets of some partitions, but not their batches. Each mark costs all members messages, a Raft
// log record and wake-ups. Waiting changes only when a mark is proposed, so safety does not depend
// on it.

const (
	// combinedBytesMax is the size at which copying the batches outweighs the fixed cost of a mark.
	combinedBytesMax = 32 << 10
	// nearQuorumMs is the longest commit for which waiting is worth its latency. A distant quorum
	// needs several marks in flight.
	nearQuorumMs = 5
)

// combining is a leader's state for Options.CombinesMarks. It lasts for one term.
type combining struct {
	proposedAt tick         // when the last mark was proposed
	proposedMs clock.UnixMs // the same by the wall clock, until isNear is set
	// isNear is set once a mark has committed within nearQuorumMs. Slower commits do not clear it,
	// because overload causes them too, and combining helps most then.
	isNear bool
}

// awaitsMoreAppends reports whether the next mark should wait for the commit of the last one. The
// commit or the next tick ends the wait.
func (g *Group) awaitsMoreAppends() bool {
	st, last := &g.leader, g.marks.last()
	if !st.combining.isNear || st.combining.proposedAt != g.now {
		return false
	}
	return Index(g.raft.BasicStatus().GetCommit()) < last &&
		st.unmarkedBytes+g.marks.at(last).batchBytes < combinedBytesMax
}

func (g *Group) noteProposal() {
	c := &g.leader.combining
	c.proposedAt = g.now
	if g.o.CombinesMarks && !c.isNear {
		c.proposedMs = g.o.Now()
	}
}

// timeCommit measures the commit of m, a mark of this leader, if it is the last one proposed.
func (g *Group) timeCommit(m *mark) {
	c := &g.leader.combining
	if g.o.CombinesMarks && !c.isNear && len(m.deltas) > 0 && m.index() == g.marks.last() {
		c.isNear = g.o.Now()-c.proposedMs <= nearQuorumMs
	}
}
