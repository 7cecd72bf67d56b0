package ledger

import (
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
)

// A record is void once its schedule ID has been cancelled or replaced. Only its tag says so, and
// Acquire never locks a record without looking at that. DropVoid merely ends the wait earlier.

// Ends reports whether the tag ends a job with the given share.Span.SparedBelow. A job that was
// running at its replacement keeps its retries, because it may have scheduled its own successor.
func (t *Tag) Ends(sparedBelow batch.Offset) bool {
	return t.IsVoid && (t.IsCancelled || t.ReplacedAt >= sparedBelow)
}

// Spare updates only Rules.SparesBelow.
func (l *Ledger) Spare(below batch.Offset) { l.rules.SparesBelow = below }

// DropVoid drops the unfinished and unread records whose tags are void. A cancelled record that a
// member holds is dropped unless its attempt succeeds. A replacement leaves the attempt alone.
func (l *Ledger) DropVoid(tags []Tag, at Moment) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	l.dropTrackedVoid(tags, at)
	var backlog []batch.Offset
	for i, end := 0, l.SearchEnd(); i < len(tags) && tags[i].Offset < end; i++ {
		if tags[i].IsVoid {
			backlog = append(backlog, tags[i].Offset)
		}
	}
	l.dropUnread(backlog, share.DropCancelled, at)
}

func (l *Ledger) dropTrackedVoid(tags []Tag, at Moment) {
	var offsets []batch.Offset
	var states map[batch.Offset]JobState
	for i := 0; i < len(tags) && tags[i].Offset < l.next; i++ {
		t := &tags[i]
		if !t.IsVoid {
			continue
		}
		for j := range l.Jobs(t.Offset, t.Offset+1, at) {
			if j.State == JobAcquired && (j.IsCancelled || !t.IsCancelled) || !t.Ends(j.SparedBelow) {
				continue
			}
			if states == nil {
				states = map[batch.Offset]JobState{}
			}
			offsets, states[t.Offset] = append(offsets, t.Offset), j.State
		}
	}
	if len(offsets) > 0 {
		l.dropAll(offsets, states, true, share.DropCancelled, at)
	}
}

// CanDropUnread returns false while DropVoid leaves unread records alone until the next Change.
func (l *Ledger) CanDropUnread() bool { return len(l.unread.dropped) < unreadDropsMax }

// DropDead drops records that the last call of Dead has returned, because they are void.
func (l *Ledger) DropDead(void []Dead, at Moment) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	for _, d := range void {
		l.drop(l.entryAt(d.Offset), share.DropCancelled, at)
	}
}
