package cluster

import (
	"slices"

	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Clients ignore a leader whose epoch is lower than one that they have seen. So a view shows only
// terms below which no leader can commit any more: a term that has had a leader, or that a majority
// has reached. The term of a lone candidate is neither.

// lowerTermTicks is how long a leader must have confirmed itself in a term lower than one that was
// shown, before it is believed. A deposed leader steps down much sooner. Without this bound, one
// wrong heartbeat would hide a group's leader until a restart.
const lowerTermTicks ticks = 300

// isBetterThan chooses between what two members say about their group.
func (l Leadership) isBetterThan(o Leadership) bool {
	switch hasLeader := l.Node != NoNode; {
	case hasLeader != (o.Node != NoNode) && !mutant.On(mutant.CandidateTermShown):
		return hasLeader
	case l.Term != o.Term:
		return l.Term > o.Term
	}
	return l.IsConfirmed || o.Node == NoNode
}

// keepEpochs keeps the term of each group from going back. older may be nil.
func (v *View) keepEpochs(older *View) {
	if older == nil {
		older = &View{}
	}
	v.lowerSince = map[metadata.ReplicaGroupID]ticks{}
	for _, g := range v.Image.ReplicaGroups() {
		l, floor := v.Leadership(g.ID), max(older.leaders[g.ID].Term, v.majorityTerm(g))
		if l.Term >= floor && (l.Node != NoNode || mutant.On(mutant.CandidateTermShown)) {
			continue
		}
		if l.IsConfirmed {
			since, ok := older.lowerSince[g.ID]
			if !ok {
				since = v.madeAt
			}
			if v.lowerSince[g.ID] = since; v.madeAt-since >= lowerTermTicks {
				continue
			}
		}
		if _, isKnown := v.leaders[g.ID]; isKnown || floor > 0 {
			v.leaders[g.ID] = Leadership{Node: NoNode, Term: floor}
		}
	}
}

// majorityTerm returns the highest term that a majority of a group's members say they have reached.
func (v *View) majorityTerm(g *metadata.ReplicaGroup) group.Term {
	terms := make([]group.Term, len(g.Members))
	for i, m := range g.Members {
		if v.Hears(m.Node) {
			terms[i] = v.said(m.Node, g.ID).Term
		}
	}
	if slices.Sort(terms); len(terms) == 0 {
		return 0
	}
	return terms[(len(terms)-1)/2]
}
