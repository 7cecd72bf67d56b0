package topology

import (
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// Clients ignore a leader whose epoch is lower than one that they have seen. So a view shows only
// terms below which no leader can commit any more: a term that has had a leader, or that a majority
// has reached. The term of a lone candidate is neither.

// lowerTermTicks is how long a confirmed leader must persist in a term below a published one before
// the view accepts it. A deposed leader steps down much sooner. Without this limit, one wrong
// heartbeat would hide a Raft group's leader until a restart.
const lowerTermTicks Ticks = 300

// isBetterThan reports whether l takes precedence over o, another member's report on the same Raft
// group.
func (l Leadership) isBetterThan(o Leadership) bool {
	switch hasLeader := l.Node != NoNode; {
	case hasLeader != (o.Node != NoNode):
		return hasLeader
	case l.Term != o.Term:
		return l.Term > o.Term
	}
	return l.IsConfirmed || o.Node == NoNode
}

// keepEpochs prevents the published term of each Raft group from decreasing. older may be nil.
func (v *View) keepEpochs(older *View) {
	if older == nil {
		older = &View{}
	}
	v.lowerSince = map[metadata.ReplicaGroupID]Ticks{}
	for _, g := range v.Image.ReplicaGroups() {
		// While members leave, a majority of the remaining ones may not be a quorum yet.
		reached := min(v.majorityTerm(g.ID, g.Members),
			v.majorityTerm(g.ID, slices.Concat(g.Members, g.Leaving)))
		l, floor := v.Leadership(g.ID), max(older.leaders[g.ID].Term, reached)
		floor = max(floor, raftgroup.Term(g.Origin.Term())) // The former groups have reached it.
		if l.Term >= floor && l.Node != NoNode {
			continue
		}
		if l.IsConfirmed {
			since, ok := older.lowerSince[g.ID]
			if !ok {
				since = v.madeAt
			}
			v.lowerSince[g.ID] = since
			if v.madeAt-since >= lowerTermTicks {
				continue
			}
		}
		if _, isKnown := v.leaders[g.ID]; isKnown || floor > 0 {
			v.leaders[g.ID] = Leadership{Node: NoNode, Term: floor}
		}
	}
}

// majorityTerm returns the highest term that a majority of members report having reached.
func (v *View) majorityTerm(id metadata.ReplicaGroupID, members []metadata.Member) raftgroup.Term {
	terms := make([]raftgroup.Term, len(members))
	for i, m := range members {
		if v.IsAlive(m.Node) {
			terms[i] = v.memberState(m.Node, id).Term
		}
	}
	slices.Sort(terms)
	if len(terms) == 0 {
		return 0
	}
	return terms[(len(terms)-1)/2]
}
