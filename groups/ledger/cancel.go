package ledger

import (
	"iter"
	"slices"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Cancellation selects the records of one name that have a timestamp before Before. Cancel counts
// them in the other fields, by the state in which it finds them.
type Cancellation struct {
	Before                            clock.UnixMs
	Ready, Retrying, Blocked, Running int
}

func (c *Cancellation) count(state JobState) {
	switch state {
	case JobReady:
		c.Ready++
	case JobWaiting:
		c.Retrying++
	case JobBlocked:
		c.Blocked++
	case JobAcquired:
		c.Running++
	case JobDead:
	}
}

// Cancel drops the selected records that are unfinished or unread. A record that a member holds is
// dropped only if its attempt does not succeed. A dry run only counts.
//
// It finds the records below NamesEnd in the index, and the others in more. If it returns false,
// the caller must call it again after the next Change.
func (l *Ledger) Cancel(
	byName map[uint64]Cancellation, more []Tag, isDryRun bool, at Moment,
) (isDone bool) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	var found []name
	for hash := range byName {
		for _, form := range formsOf(hash) {
			for n := range l.names.find(form, 0) {
				found = append(found, name{hash, n.offset, n.at})
			}
		}
	}
	for _, t := range more {
		if t.Offset >= l.names.end && t.Offset < l.SearchEnd() {
			found = append(found, name{t.Name, t.Offset, t.At})
		}
	}
	var tracked, backlog []batch.Offset
	states := map[batch.Offset]JobState{} // of tracked; dropAll would find each retry ready
	isDone = true
	for _, n := range found {
		c, ok := byName[n.hash]
		if !ok || n.at >= c.Before {
			continue
		}
		switch {
		case n.offset < l.next:
			for j := range l.Jobs(n.offset, n.offset+1, at) {
				c.count(j.State)
				tracked, states[n.offset] = append(tracked, n.offset), j.State
			}
		case !l.IsUnread(n.offset):
		case !isDryRun && len(backlog)+len(l.unread.dropped) >= unreadDropsMax:
			isDone = false
		default:
			c.Ready, backlog = c.Ready+1, append(backlog, n.offset)
		}
		byName[n.hash] = c
	}
	if !isDryRun {
		slices.Sort(tracked)
		slices.Sort(backlog)
		l.dropAll(tracked, states, true, share.DropCancelled, at)
		l.dropUnread(backlog, share.DropCancelled, at)
		l.spareLater(byName)
	}
	return isDone
}

// Cancelled yields the records that h holds and that have been cancelled.
func (l *Ledger) Cancelled(h Owner) iter.Seq[batch.Offset] {
	return func(yield func(batch.Offset) bool) {
		for i := range l.entries {
			if e := &l.entries[i]; e.isCancelled && e.isHeldBy(h) && !yield(e.offset) {
				return
			}
		}
	}
}
