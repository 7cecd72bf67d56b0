package raftgroup

import "github.com/chronosdb/chronosdb/replication/throttle"

// This file connects both sides of a snapshot transfer to their brokers' throttles. The receiver
// states its allowance in each request, and the source sends the lesser of that and its own. If
// that is nothing, the source says so at once, and the receiver asks again at its next tick. Every
// response also has what only the leader knows: the priority of the copy, and the group's writes.

// pacedChunkDivisor divides Options.MessageBytes to give the largest chunk of a throttled transfer.
// The leader reads a chunk on the Raft goroutine, which delays commits.
const pacedChunkDivisor = 4

// pacing is the member's state for the throttle. It outlasts changes of leader.
type pacing struct {
	// written counts the bytes that this member's partitions have appended as leaders.
	written int64
	// place is this member's place among the copies that its broker receives. priority is what a
	// leader last said about it.
	place    throttle.Copy
	priority throttle.Priority
}

// servedCopy is the source's state of a peer's snapshot transfer.
type servedCopy struct {
	// until is the tick until which the transfer postpones compaction.
	until tick
	// partition and from identify the last chunk that was served.
	partition PartitionID
	from      Ends

	place    throttle.Copy
	hasPlace bool
	written  int64 // pacing.written at the last request
}

// fetchPace is the receiver's state for the throttle in a transfer from one leader.
type fetchPace struct {
	isHeld bool // the last request got no bytes
	// written is the last Pace.Written, if hasWritten is set.
	written    int64
	hasWritten bool
	// The remaining fields describe the current pass.
	beganAt       tick
	wasHeld       bool
	writtenInPass int64
}

func (p *fetchPace) beginPass(now tick) { p.beganAt, p.wasHeld, p.writtenInPass = now, false, 0 }

func (g *Group) sendLimiter() *throttle.Limiter {
	if g.o.Throttle == nil {
		return nil
	}
	return &g.o.Throttle.Send
}

func (g *Group) receiveLimiter() *throttle.Limiter {
	if g.o.Throttle == nil {
		return nil
	}
	return &g.o.Throttle.Receive
}

// reportCommit tells the throttle about client writes, to which copies yield.
func (g *Group) reportCommit(m *mark) {
	if g.o.Throttle != nil && m.batchBytes > 0 {
		g.o.Throttle.Committed(m.batchBytes)
	}
}

// priorityOf returns how urgently the Raft group needs the copy of a member.
func (g *Group) priorityOf(receiver MemberID) throttle.Priority {
	stores := func(id MemberID) bool {
		if id == g.o.ID {
			return true
		}
		p := g.peer(id)
		return id != receiver && p.isAlive(g.now) && p.condition < Copying && p.condition != DiskFull
	}
	s := g.marks.applied
	voters := s.voters()
	switch n := countOf(voters, stores); {
	case !s.hasQuorum(stores):
		return throttle.Blocking
	case n < len(voters) && 2*(n-1) <= len(voters):
		return throttle.AtRisk
	default:
		return throttle.Normal
	}
}

// paceAsSource decides the size of the next chunk for a receiver with the given allowance.
func (g *Group) paceAsSource(receiver MemberID, allowance int64) (pace *Pace, maxBytes int) {
	served := &g.peer(receiver).served
	pace = &Pace{Priority: g.priorityOf(receiver), Written: g.pacing.written}
	if pace.Priority == throttle.Blocking {
		allowance = throttle.NoLimit // The receiver may not know yet.
	}
	// A copy that waits in line on its receiver takes no place here, and postpones no compaction.
	hasBegun := g.now < served.until
	if allowance > 0 || hasBegun {
		if !served.hasPlace {
			served.hasPlace, served.written = true, pace.Written
		}
		own := g.sendLimiter().Ask(&served.place, pace.Priority, pace.Written-served.written)
		allowance = min(allowance, own)
	}
	served.written, pace.IsHeld = pace.Written, allowance == 0
	if hasBegun {
		served.until = g.now + silenceTicks
	}
	if allowance == throttle.NoLimit {
		return pace, g.o.MessageBytes
	}
	return pace, int(min(allowance, int64(g.o.MessageBytes/pacedChunkDivisor)))
}

// tickSource frees the places of transfers that have ended.
func (g *Group) tickSource() {
	for _, p := range g.peers {
		if p.served.hasPlace && (p.condition != Copying || g.now >= p.copyingUntil) {
			g.sendLimiter().End(&p.served.place)
			p.served.hasPlace = false
		}
	}
}

// chargeChunk passes a response to the receiver's throttle.
func (g *Group) chargeChunk(chunk *Chunk) {
	p := &g.fetch.pace
	if pace := chunk.Pace; pace != nil {
		if !p.hasWritten {
			p.hasWritten, p.written = true, pace.Written
		}
		written := max(0, pace.Written-p.written)
		p.written, p.writtenInPass = p.written+written, p.writtenInPass+written
		p.isHeld, p.wasHeld, g.pacing.priority = pace.IsHeld, p.wasHeld || pace.IsHeld, pace.Priority
		g.receiveLimiter().Ask(&g.pacing.place, pace.Priority, written)
	}
	if !p.isHeld {
		g.receiveLimiter().Moved(&g.pacing.place, chunk.size())
	}
}

// hasBacklog reports whether the Raft group has written so much during a throttled pass that
// another pass should fetch it. Otherwise those writes follow as marks, which no throttle limits.
func (g *Group) hasBacklog() bool {
	p := &g.fetch.pace
	return p.wasHeld && g.now-p.beganAt > electionTicks && p.writtenInPass > int64(g.o.MessageBytes)
}
