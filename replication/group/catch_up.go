package group

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"

	"github.com/chronosdb/chronosdb/log/mutant"
)

// Raft limits the messages in flight to a follower by their number, and knows nothing of the bytes
// that travel beside the marks. The leader reads those bytes on the goroutine that also commits its
// producers' records. So a follower that catches up has a window of bytes as well.

const (
	// windowMessages is the size of that window, in multiples of Options.MessageBytes.
	windowMessages = 2
	// windowMarksMin is how many marks fit the window whatever their size, so that one mark travels
	// while the follower syncs another.
	windowMarksMin = 2
)

// isWindowFull reports whether the follower that needs the mark at next has to acknowledge earlier
// marks first. Raft does not say which follower it reads for, so its position identifies it.
func (g *Group) isWindowFull(next Index) bool {
	if next > g.marks.commit || mutant.On(mutant.CatchUpUnbounded) {
		return false // BacklogBytes bounds the marks that are not committed.
	}
	full, open := false, false
	g.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		switch {
		case MemberID(id) == g.o.ID || Index(p.Next) != next:
		case p.State == tracker.StateReplicate && g.fillsWindow(Index(p.Match), next):
			full = true
		default:
			open = true
		}
	})
	return full && !open
}

// fillsWindow reports whether the marks between two indexes, both excluded, fill the window.
func (g *Group) fillsWindow(acknowledged, next Index) bool {
	l, room := &g.marks, int64(windowMessages*g.o.MessageBytes)
	for i := max(acknowledged, l.base.index) + 1; i < next; i++ {
		room -= l.at(i).bytes + int64(l.at(i).size())
		if room <= 0 && i-acknowledged >= windowMarksMin {
			return true
		}
	}
	return false
}
