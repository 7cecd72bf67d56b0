package group

import (
	"math"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/chronosdb/chronosdb/log/mutant"
)

// Raft limits the messages in flight to a follower by their number, and knows nothing of the bytes
// that travel beside the marks. The leader reads those bytes on the goroutine that also commits its
// producers' records. So a follower that catches up has a window of bytes as well.

// minWindowDivisor gives the smallest window as a part of Options.MessageBytes: 512 KiB by default.
const minWindowDivisor = 8

// catchUpWindow returns how many bytes may be in flight to a follower that is behind. The window is
// small while producers write little, because then they would notice a large read. It grows by what
// they wrote in the last one or two ticks, so that the follower gains on them under any load.
func (g *Group) catchUpWindow() int64 {
	l, window := &g.marks, int64(g.o.MessageBytes/minWindowDivisor)
	for i := l.last(); i > max(g.leader.commitBefore, l.base.index) && window < g.o.BacklogBytes; i-- {
		window += l.at(i).sentBytes()
	}
	return window
}

// windowRoom returns how many bytes the follower that needs the mark at next may be sent now. Raft
// does not say which follower it reads for, so its position identifies it.
func (g *Group) windowRoom(next Index) (room int64) {
	if next > g.marks.commit || mutant.On(mutant.CatchUpUnbounded) {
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
		room, found = max(room, left), true
	})
	if !found {
		return window
	}
	return room
}

// sentBytes returns the size of a mark together with the batches that travel beside it.
func (m *mark) sentBytes() int64 { return m.bytes + int64(m.size()) }
