package group

import (
	"slices"

	"go.etcd.io/raft/v3"
)

// Raft lets whoever is silent for a second or two be replaced by anybody. What follows makes that
// quicker, and says by whom. Nothing that is promised depends on it.

// haste is when a member stands for election without waiting for Raft's timeout.
type haste struct{ next, until tick }

// heirs returns the voters but one, in the order in which they are to lead.
func (g *Group) heirs(of MemberID) []MemberID {
	voters := g.marks.applied.voters()
	if g.wanted != nil && g.o.Prefers {
		ranked := without(g.wanted.ranks, without(g.wanted.ranks, voters))
		voters = append(ranked, without(voters, ranked)...)
	}
	return without(voters, []MemberID{of})
}

// miss takes a member for gone until it is heard again.
func (g *Group) miss(id MemberID) {
	if p := g.peers[id]; p != nil {
		p.heardUntil = 0
	}
	if g.raft.BasicStatus().Lead == uint64(id) && id != g.o.ID {
		_ = g.raft.ForgetLeader() // Else this member would refuse its vote to the others.
		g.hurry(id)
	}
}

// hurry lets a member that knows no leader stand when its turn has come.
func (g *Group) hurry(gone MemberID) {
	if rank := slices.Index(g.heirs(gone), g.o.ID); rank >= 0 {
		g.haste = haste{next: g.now + heirTicks*tick(rank), until: g.now + silenceTicks}
	}
}

// standInHaste asks again and again whether the others would vote: they may not have noticed yet.
// That changes no term.
func (g *Group) standInHaste() {
	h := &g.haste
	if g.now < h.next || g.now >= h.until || g.wouldWinUnheard() {
		return
	}
	switch s := g.raft.BasicStatus(); {
	case s.Lead != raft.None || g.condition() != Fit:
		h.until = 0
	case s.RaftState == raft.StateCandidate: // Votes wait for disks.
	default:
		h.next = g.now + 1
		_ = g.raft.Campaign() // It refuses only who is no voter.
	}
}

// returnLead hands over to the preferred member, once that has been fit for a while.
func (g *Group) returnLead() {
	if g.wanted == nil || g.wanted.ranks[0] == g.o.ID {
		return
	}
	first := g.wanted.ranks[0]
	p := g.peer(first)
	if p.condition != Fit || !g.keepsUp(first) || !g.leader.leads || g.isChanging() ||
		!slices.Contains(g.marks.applied.voters(), first) {
		p.unfitAt = g.now
	}
	// The first call comes a tick early, so that a quick preparation delays nothing.
	if prepare := g.o.PrepareTransfer; prepare != nil && g.now-p.unfitAt >= returnTicks-1 &&
		!prepare(g.leader.term) {
		return
	}
	if g.now-p.unfitAt >= returnTicks && g.handOver([]MemberID{first}) {
		p.unfitAt = g.now + stallTicks // Producers wait during each attempt.
	}
}
