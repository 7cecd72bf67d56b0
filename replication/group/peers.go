package group

import (
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/mutant"
)

const (
	// peersMax bounds the other members of which something is known. Beyond it, those are forgotten
	// that are no members by the marks that are applied.
	peersMax = 2 * MembersMax

	// clockOffMaxMs is by how much two clocks may differ.
	clockOffMaxMs = 500
	// clockSamples is how many greetings are remembered: one that was slow says little.
	clockSamples = 4
)

// peer is what a member knows of another one.
type peer struct {
	heardUntil  tick // it counts as here
	copiesUntil tick // it counts as copying from this member
	inSyncUntil tick // by a leader's count
	unfitAt     tick // when a leader has last found that it could not take over
	condition   Condition
	count       Offset // the highest Message.Count
	applied     Index
	// askedFor and askedFrom are of its last PieceAsk.
	askedFor  PartitionID
	askedFrom Ends

	// ahead are bounds of how far this member's clock is ahead of the peer's: a greeting arrives after
	// it was sent. theirAheadMs is the same the other way, as the peer has found it. So a delay can
	// hide a difference, and never feign one.
	ahead        []int64
	theirAheadMs int64
}

func (p *peer) isHere(now tick) bool { return now < p.heardUntil }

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
		for other := range g.peers {
			if !g.marks.applied.has(other) {
				delete(g.peers, other)
			}
		}
	}
	g.peers[id] = &peer{}
	return g.peers[id]
}

// greet sends a Hello to all members. One that is out does so until it is told.
func (g *Group) greet() {
	if g.health.lost == Out {
		return
	}
	for _, id := range g.marks.applied.all() {
		if id != g.o.ID {
			g.send(id, &Hello{
				Applied: min(g.marks.applied.index, g.durableCommit), SentAt: g.o.Now(),
				AheadMs: g.peer(id).aheadMs(),
			})
		}
	}
}

func (g *Group) takeHello(from MemberID, h *Hello) {
	p := g.peer(from)
	p.applied, p.theirAheadMs = max(p.applied, h.Applied), h.AheadMs
	p.ahead = appendBounded(p.ahead, int64(g.o.Now()-h.SentAt), clockSamples)
	if g.mayGo(from) {
		g.send(from, &Dismissal{})
	}
	g.askBeforeFirstVote(from)
}

// clockVerdict is what a member thinks of its clock.
type clockVerdict uint8

const (
	clockRight clockVerdict = iota
	// clockDisputed differs from the others' clocks, but no majority is on one side of it. It is the
	// median, which is the best guess.
	clockDisputed
	clockOff
)

// judgeClock compares the time of day with that of the voters that are here. A fast clock delivers
// early, and a slow one makes the delays early that it has counted, once another member leads.
func (g *Group) judgeClock() {
	here, faster, slower := 0, 0, 0
	for _, id := range g.marks.applied.voters() {
		if p := g.peers[id]; p != nil && p.isHere(g.now) && len(p.ahead) > 0 {
			if here++; p.aheadMs() < -clockOffMaxMs {
				faster++
			} else if p.theirAheadMs < -clockOffMaxMs {
				slower++
			}
		}
	}
	verdict := clockRight
	switch {
	case 2*(faster+slower) <= here || mutant.On(mutant.ClockUnjudged):
	case 2*max(faster, slower) > here+1:
		verdict = clockOff
	default:
		verdict = clockDisputed
	}
	if verdict == g.health.clock {
		return
	}
	if g.health.clock = verdict; g.o.IsQuiet {
		return
	}
	bound := zap.Int("bound_ms", clockOffMaxMs)
	switch verdict {
	case clockOff:
		g.o.Logger.Error("this member's clock differs from most others': it decides no due times,"+
			" delivers nothing and hands over; set the clock", bound)
	case clockDisputed:
		g.o.Logger.Warn("the clocks of the members disagree, and no majority outvotes this one; it may"+
			" lead, and records may be delivered early or late: set the clocks", bound)
	default:
		g.o.Logger.Info("this member's clock agrees with the others' again")
	}
}
