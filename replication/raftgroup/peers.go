package raftgroup

import (
	"maps"
	"slices"

	"go.uber.org/zap"
)

const (
	// peersMax limits the tracked peers. At the limit, peers outside the applied configuration are
	// evicted.
	peersMax = 2 * MembersMax

	// clockSkewMaxMs is the tolerated difference between two clocks.
	clockSkewMaxMs = 500
	// clockSamples is the number of skew samples kept per peer, because a delayed Hello is inaccurate.
	clockSamples = 4
)

// peer is the local view of another member.
type peer struct {
	aliveUntil   tick // the peer counts as alive until this tick
	copyingUntil tick // its snapshot transfer counts as active until this tick
	inSyncUntil  tick // it stays in the ISR until this tick
	ineligibleAt tick // when the leader last found it unable to take over
	condition    Condition
	count        Offset // its highest reported Raft log length (Message.Count)
	applied      Index
	served       servedCopy
	// votesFrom is the entry that the peer must apply before it can replace a former voter.
	votesFrom  Index
	isNewVoter bool // the applied joint configuration promotes it

	// ahead holds samples of the local receive time minus the peer's send time. Each is an upper bound
	// on how far the local clock is ahead. theirAheadMs is the peer's bound for the opposite
	// direction. Network delay can therefore hide skew but never cause a false alarm.
	ahead        []int64
	theirAheadMs int64
}

func (p *peer) isAlive(now tick) bool { return now < p.aliveUntil }

func (p *peer) aheadMs() int64 {
	if len(p.ahead) == 0 {
		return 0
	}
	return slices.Min(p.ahead)
}

func (g *Group) peer(id MemberID) *peer {
	if p := g.peers[id]; p != nil {
		return p
	}
	if len(g.peers) >= peersMax {
		maps.DeleteFunc(g.peers, func(other MemberID, _ *peer) bool {
			return !g.marks.applied.has(other)
		})
	}
	g.peers[id] = &peer{}
	return g.peers[id]
}

// isBystander reports whether a member is a learner that is not due for promotion.
func (g *Group) isBystander(id MemberID) bool {
	return slices.Contains(g.marks.applied.members.Learners, uint64(id)) &&
		(g.desired == nil || !slices.Contains(g.desired.voters, id))
}

// sendHellos sends a Hello to every peer. A removed member continues until it gets a RemovalNotice.
//
// Bystanders send each other nothing, so their traffic and the Raft log lengths that they persist
// do not grow with their number. Neither of them has a vote that the other would have to witness.
func (g *Group) sendHellos() {
	if g.health.fault == Removed {
		return
	}
	peers := g.marks.applied.all()
	if g.isBystander(g.o.ID) {
		peers = slices.DeleteFunc(peers, g.isBystander)
	}
	for _, id := range peers {
		if id != g.o.ID {
			g.send(id, &Hello{
				Applied: min(g.marks.applied.index, g.durableCommit), SentAt: g.o.Now(),
				AheadMs: g.peer(id).aheadMs(),
			})
		}
	}
}

func (g *Group) handleHello(from MemberID, h *Hello) {
	p := g.peer(from)
	p.applied, p.theirAheadMs = max(p.applied, h.Applied), h.AheadMs
	p.ahead = appendBounded(p.ahead, int64(g.o.Now()-h.SentAt), clockSamples)
	if g.isRemovalDurable(from) {
		g.send(from, &RemovalNotice{})
	}
	g.askBeforeFirstVote(from)
	g.handleGreeting(from)
}

// clockVerdict is the result of comparing the local clock with those of the peers.
type clockVerdict uint8

const (
	clockOK clockVerdict = iota
	// clockDisputed means that the clock differs from the others, but no majority is ahead of it or
	// behind it. It is the median, and therefore the best available estimate.
	clockDisputed
	clockSkewed
)

// checkClock compares the wall clock with those of the live voters. A leader with a fast clock
// delivers scheduled records early. A leader with a slow clock computes due times that are too
// early for its successor.
func (g *Group) checkClock() {
	alive, faster, slower := 0, 0, 0
	for _, id := range g.marks.applied.voters() {
		if p := g.peers[id]; p != nil && p.isAlive(g.now) && len(p.ahead) > 0 {
			alive++
			if p.aheadMs() < -clockSkewMaxMs {
				faster++
			} else if p.theirAheadMs < -clockSkewMaxMs {
				slower++
			}
		}
	}
	verdict := clockOK
	switch {
	case 2*(faster+slower) <= alive:
	case 2*max(faster, slower) > alive+1:
		verdict = clockSkewed
	default:
		verdict = clockDisputed
	}
	if verdict == g.health.clock {
		return
	}
	g.health.clock = verdict
	if g.o.MuteClockLog {
		return
	}
	bound := zap.Int("bound_ms", clockSkewMaxMs)
	switch verdict {
	case clockSkewed:
		g.o.Logger.Error("clock skew: this member's clock differs from the majority; it stops "+
			"scheduling and delivering records and transfers leadership; correct the clock", bound)
	case clockDisputed:
		g.o.Logger.Warn("clock skew: the members' clocks disagree and no majority outvotes this "+
			"member; it may lead, and records may be delivered early or late; correct the clocks", bound)
	default:
		g.o.Logger.Info("clock skew resolved: this member's clock agrees with its peers again")
	}
}
