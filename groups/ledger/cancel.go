package ledger

import (
	"iter"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Cancellation selects the records of one name that have a timestamp before Before. CountNamed
// counts them in the other fields, by the state in which it finds them.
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

// CountNamed counts the selected records that are unfinished or unread. It finds those below
// NamesEnd in the index, and the others in more.
func (l *Ledger) CountNamed(byName map[uint64]Cancellation, more []Tag, at Moment) {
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
	for _, n := range found {
		if c, ok := byName[n.hash]; ok && n.at < c.Before {
			l.countAt(&c, n.offset, at)
			byName[n.hash] = c
		}
	}
}

// countAt adds a record to c if it is unfinished or unread.
func (l *Ledger) countAt(c *Cancellation, offset batch.Offset, at Moment) {
	if l.IsUnread(offset) {
		c.Ready++
		return
	}
	for j := range l.Jobs(offset, offset+1, at) {
		c.count(j.State)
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
