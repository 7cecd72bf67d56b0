package ledger

import (
	"cmp"
	"iter"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

// Cancellation counts the records that a cancellation would reach, by their states.
type Cancellation struct {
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

// Count adds the unfinished and unread records at some offsets to c. It leaves out those that their
// tags have ended already, unless they are running.
func (l *Ledger) Count(c *Cancellation, offsets []batch.Offset, tags []Tag, at Moment) {
	for _, offset := range offsets {
		i, hasTag := slices.BinarySearchFunc(tags, offset,
			func(t Tag, offset batch.Offset) int { return cmp.Compare(t.Offset, offset) })
		isVoid := hasTag && tags[i].IsVoid
		if !isVoid && l.IsUnread(offset) {
			c.Ready++
			continue
		}
		for j := range l.Jobs(offset, offset+1, at) {
			if !isVoid || !tags[i].Ends(j.SparedBelow) || j.State == JobAcquired {
				c.count(j.State)
			}
		}
	}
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
