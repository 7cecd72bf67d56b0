package raftgroup

import (
	"fmt"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/space"
)

// This file decides what a Raft group does when its members' disks fill up. A leader accepts
// records only while a quorum has space outside its reserves. That quorum thus keeps nearly all of
// its reserves, and a follower outside of it may fall behind. DESIGN.md has the rules.

// Disks tells a member how full the disks of its Raft group are, and frees space on its own.
type Disks interface {
	// Level returns the last known level of a member's disk, or Ample. It must not block.
	Level(id MemberID) space.Level
	// IsRunning reports whether the broker that has sent a member's level runs a member of this Raft
	// group. It must not block.
	IsRunning(id MemberID) bool
	// Usage describes the local disk.
	Usage() space.Usage
	// Trim makes a local replica blank, like Replica.Reset, and then deletes the segments of its
	// partition log below start.
	Trim(id PartitionID, start Offset) error
}

// lowBacklogBytes replaces Options.BacklogBytes on disks that are nearly full. Whatever is
// uncommitted when a follower's disk fills up must fit into its reserve.
const lowBacklogBytes = 1 << 20

// helloWaitTicks is how long a follower declines a batch while it expects a voter's Hello.
const helloWaitTicks = 2 * heartbeatTicks

// errNoRoom means that a follower has declined batches in order to keep its disk reserve.
var errNoRoom = fmt.Errorf("%w: the rest of the disk reserve is kept for elections and deletions",
	log.ErrNoSpace)

func (g *Group) diskLevel(id MemberID) space.Level {
	if g.o.Disks == nil {
		return space.Ample
	}
	return g.o.Disks.Level(id)
}

// peerStores reports whether another member is alive and stores batches, on a disk that is no worse
// than worst.
func (g *Group) peerStores(id MemberID, worst space.Level) bool {
	p := g.peers[id]
	return p != nil && p.isAlive(g.now) && p.condition < Copying && g.diskLevel(id) <= worst
}

// quorumLevel returns the best level that all members of some quorum have. It returns Ample if no
// quorum is alive, because no disk is then to blame.
func (g *Group) quorumLevel() space.Level {
	for level := space.Ample; g.o.Disks != nil && level <= space.Exhausted; level++ {
		if g.marks.applied.hasQuorum(func(id MemberID) bool {
			if id == g.o.ID {
				return g.diskLevel(id) <= level
			}
			return g.peerStores(id, level)
		}) {
			return level
		}
	}
	return space.Ample
}

// QuorumLevel returns the level by which a leader's partitions accept or refuse appends, in
// addition to that of their own disk. It never blocks.
func (g *Group) QuorumLevel() space.Level { return space.Level(g.mailbox.quorumLevel.Load()) }

// backlogLimit returns the amount of uncommitted data at which producers block.
func (g *Group) backlogLimit() int64 {
	if g.QuorumLevel() >= space.Low {
		return min(g.o.BacklogBytes, lowBacklogBytes)
	}
	return g.o.BacklogBytes
}

// limitsAppends reports whether a leader with this member's disk would refuse appends that a quorum
// could store.
func (g *Group) limitsAppends(id MemberID) bool {
	own := g.diskLevel(id)
	if own < space.Full {
		return false
	}
	quorum := g.quorumLevel()
	return quorum < space.Full || own == space.Exhausted && quorum < space.Exhausted
}

// othersHaveRoom reports whether the other voters are a quorum that accepts records.
func (g *Group) othersHaveRoom() bool {
	return g.marks.applied.hasQuorum(func(id MemberID) bool {
		return id != g.o.ID && g.peerStores(id, space.Low)
	})
}

// mayStore reports whether this follower's disk has room for batches. Any batch may use the first
// half of the reserve. The second half is for a Raft group that has no quorum with space.
func (g *Group) mayStore(areCommitted bool) bool {
	switch level := g.diskLevel(g.o.ID); {
	case level < space.Full:
		return true
	case !g.marks.applied.isVoter(g.o.ID):
		return false
	case level < space.HalfSpent:
		return true
	case g.othersHaveRoom():
		return false
	default:
		return !areCommitted || g.catchUpRoom() > 0
	}
}

// catchUpRoom returns how many more bytes of committed batches this follower may store. From the
// second half of the reserve, one member may take 1/32, and all members of the broker 1/8. That
// covers the offset commits that a restart has missed. A backlog of records would only exhaust the
// reserve.
func (g *Group) catchUpRoom() int64 {
	if g.diskLevel(g.o.ID) < space.HalfSpent {
		return math.MaxInt64
	}
	u := g.o.Disks.Usage()
	return min(u.Size/32-g.health.catchUpBytes, u.Held-(u.Size/2-u.Size/8))
}

// countStored records that this follower stores batches.
func (g *Group) countStored(bytes int64, areCommitted bool) {
	if h := &g.health; areCommitted && g.diskLevel(g.o.ID) >= space.HalfSpent {
		h.catchUpBytes += bytes
	} else {
		h.catchUpBytes = 0
	}
}

// mayCopy reports whether this member's snapshot transfer may fetch batches. A new replica stops
// early, so that the broker's other Raft groups still accept records.
func (g *Group) mayCopy() bool {
	if !g.marks.applied.isVoter(g.o.ID) {
		return g.diskLevel(g.o.ID) == space.Ample
	}
	return g.mayStore(true)
}

// checkRoom returns errNoRoom if this follower must not store the batches of m.
func (g *Group) checkRoom(m *mark, leaderCommit Index) error {
	if !m.hasBatches() {
		return nil
	}
	if isCommitted := m.index() <= leaderCommit; g.mayStore(isCommitted) && !g.awaitsHello() {
		g.countStored(m.batchBytes, isCommitted)
		g.health.isDeclining = false
		return nil
	}
	if !g.health.isDeclining {
		g.health.isDeclining, g.health.decliningSince = true, g.now
	}
	return errNoRoom
}

// awaitsHello reports whether this follower should spare the second half of its reserve, because a
// voter has just returned. The leader may already accept records for that voter's disk, while this
// follower takes the voter for down, and itself for needed.
func (g *Group) awaitsHello() bool {
	h := &g.health
	if g.diskLevel(g.o.ID) < space.HalfSpent ||
		h.isDeclining && g.now-h.decliningSince >= helloWaitTicks {
		return false
	}
	return slices.ContainsFunc(g.marks.applied.voters(), func(id MemberID) bool {
		p := g.peers[id]
		return id != g.o.ID && (p == nil || !p.isAlive(g.now)) && g.diskLevel(id) < space.Full &&
			g.o.Disks.IsRunning(id)
	})
}

// isLeftBehind reports whether this follower has had no room for committed marks for a while. It
// would then never get the later marks that let it delete records, so it starts a snapshot
// transfer, which frees space by itself.
func (g *Group) isLeftBehind(leaderCommit Index) bool {
	h := &g.health
	return h.isDeclining && g.now-h.decliningSince >= silenceTicks && leaderCommit > g.marks.last() &&
		!g.mayStore(true)
}

func (m *mark) hasBatches() bool {
	for i := range m.deltas {
		if m.deltas[i].from != m.deltas[i].to {
			return true
		}
	}
	return false
}
