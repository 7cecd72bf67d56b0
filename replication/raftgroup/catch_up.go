package raftgroup

import (
	"math"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// Raft limits the number of messages in flight to a follower, but does not know the size of the
// batches attached to them. The leader reads those batches on the Raft goroutine, so a large read
// delays commits for producers. A lagging follower is therefore also limited by a window of bytes.
//
// A mark is a Raft entry that holds the new end offsets of some partitions, but not their batches.
// The leader attaches the batches when it sends the mark.

// minWindowDivisor divides Options.MessageBytes to give the minimum window: 512 KiB by default.
const minWindowDivisor = 8

// catchUpWindow returns how many bytes may be in flight to a lagging follower. The window is small
// under light load, when a large read would add noticeable produce latency.
//
// Each call computes the window from scratch: the minimum window, plus the size of each mark that
// was not yet committed at the previous tick. The second term lets the follower catch up under any
// load, because those marks cover the bytes produced in the last one or two ticks of 100 ms. At 10
// MiB/s, for example, the window is 512 KiB plus 1 to 2 MiB. No further marks are added once the
// sum reaches Options.BacklogBytes.
func (g *Group) catchUpWindow() int64 {
	entries, window := &g.marks, int64(g.o.MessageBytes/minWindowDivisor)
	for i := entries.last(); i > max(g.leader.commitAtPrevTick, entries.base.index) &&
		window < g.o.BacklogBytes; i-- {
		window += entries.at(i).sentBytes()
	}
	return window
}

// sendBudget returns how many more bytes may be sent to the follower whose next index is next. Raft
// does not tell its storage which follower a read is for, so the index identifies the follower.
func (g *Group) sendBudget(next Index) (budget int64) {
	if next > g.marks.commit {
		return math.MaxInt64 // BacklogBytes bounds the marks that are not committed.
	}
	window, found := g.catchUpWindow(), false
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if MemberID(id) == g.o.ID || Index(p.Next) != next {
			return
		}
		left := window
		if p.State == tracker.StateReplicate {
			for i := max(Index(p.Match), g.marks.base.index) + 1; i < next && left > 0; i++ {
				left -= g.marks.at(i).sentBytes()
			}
		}
		budget, found = max(budget, left), true
	})
	if !found {
		return window
	}
	return budget
}

// sentBytes returns the size of the mark including its batches.
func (m *mark) sentBytes() int64 { return m.batchBytes + int64(m.raftLogBytes()) }
