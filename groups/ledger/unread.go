package ledger

import (
	"iter"
	"slices"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
)

// A record in the backlog can be dropped without reading the records before it. The stored state
// then ends after that record, at the horizon, and has the others as unread spans. The ledger reads
// those like any new record, and jumps over the holes between them. Ledger.next is never in a hole.

// unreadDropsMax limits the holes that one Change adds, so that the coordinator can store it.
const unreadDropsMax = 500_000

// unread is the part of the stored state from Ledger.next on.
type unread struct {
	// state may still have spans below Ledger.next, until the next Change.
	state share.State
	// spanEnd is the end of the span that Ledger.next is in, or less if that is unknown.
	spanEnd batch.Offset
	// storedTo is the horizon at the last Change, and dropped lists the holes made since.
	storedTo batch.Offset
	dropped  []batch.Offset
}

// Horizon returns the offset from which the ledger knows nothing. An offset below it is finished
// unless Jobs yields it.
func (l *Ledger) Horizon() batch.Offset { return max(l.next, l.unread.state.Next) }

// loadUnread takes the unread spans from the end of a stored state, and returns the rest.
func (l *Ledger) loadUnread(stored share.State) share.State {
	l.unread.storedTo = stored.Next
	if !stored.HasUnread() {
		return stored
	}
	var tracked share.Builder
	var last []share.Span
	for span := range stored.All() {
		if span.IsUnread() {
			last = append(last, span)
			continue
		}
		// A leader of version 0.3.0 has gone past these, so they are ordinary blocked records.
		for _, passed := range last {
			passed.Due, l.isDirty, l.needsSnapshot = 0, true, true
			tracked.Add(passed)
		}
		last = nil
		tracked.Add(span)
	}
	if len(last) > 0 {
		l.next, l.unread.state = last[0].First, share.NewState(stored.Next, last...)
	}
	return tracked.State(l.next)
}

// unreadIn yields the offsets from first up to end that are neither read nor dropped.
func (l *Ledger) unreadIn(first, end batch.Offset) iter.Seq[share.Span] {
	return func(yield func(share.Span) bool) {
		for span := range l.unread.state.Between(max(first, l.next), end) {
			if !yield(span) {
				return
			}
		}
		if from := max(first, l.Horizon()); from < end {
			yield(share.UnreadSpan(from, end-1))
		}
	}
}

// IsUnread reports whether an offset is neither read nor dropped.
func (l *Ledger) IsUnread(offset batch.Offset) bool {
	for range l.unreadIn(offset, offset+1) {
		return true
	}
	return false
}

// advance moves l.next to an offset, or to the end of the hole that the offset is in.
func (l *Ledger) advance(to batch.Offset) {
	u := &l.unread
	l.next, l.isDirty = to, true
	if to < u.spanEnd || to >= u.state.Next {
		return
	}
	l.next = u.state.Next
	for span := range u.state.Between(to, u.state.Next) {
		l.next, u.spanEnd = span.First, span.Last+1
		break
	}
}

// dropUnread drops those of the ascending offsets that are unread. It returns the offsets that have
// to wait for the next Change.
func (l *Ledger) dropUnread(
	offsets []batch.Offset, why share.DropReason, at Moment,
) (dropped int, rest []batch.Offset) {
	u := &l.unread
	var holes share.Builder
	var last batch.Offset
	for rest = offsets; len(rest) > 0 && len(u.dropped) < unreadDropsMax; rest = rest[1:] {
		if l.IsUnread(rest[0]) {
			last, dropped, u.dropped = rest[0], dropped+1, append(u.dropped, rest[0])
			holes.Add(share.Span{First: last, Last: last})
			l.countDropped(last, last, why, at)
		}
	}
	if dropped == 0 {
		return 0, rest
	}
	if horizon := l.Horizon(); last >= horizon {
		u.state = u.state.With(share.NewState(last+1, share.UnreadSpan(horizon, last)))
	}
	u.state, u.spanEnd = u.state.With(holes.State(u.state.Next)), 0
	l.advance(l.next)
	return dropped, rest
}

// withUnread completes a snapshot or a delta of the records below l.next. from is l.next as of the
// last Change.
func (l *Ledger) withUnread(change share.State, isSnapshot bool, from batch.Offset) share.State {
	u := &l.unread
	storedTo, dropped := u.storedTo, u.dropped
	u.storedTo, u.dropped = l.Horizon(), nil
	if u.state.Next <= from {
		return change
	}
	u.state = u.state.Since(l.next)
	if isSnapshot {
		return change.With(u.state)
	}
	// The stored state may have unread spans for the records that were read and finished since.
	var b share.Builder
	finishBelow := func(end batch.Offset) {
		if from < end {
			b.Add(share.Span{First: from, Last: end - 1})
		}
	}
	for span := range change.All() {
		finishBelow(span.First)
		b.Add(span)
		from = max(from, span.Last+1)
	}
	finishBelow(l.next)
	slices.Sort(dropped)
	for _, offset := range dropped {
		if offset >= l.next && offset < storedTo {
			b.Add(share.Span{First: offset, Last: offset})
		}
	}
	for span := range l.unreadIn(storedTo, u.storedTo) {
		b.Add(span)
	}
	return b.State(u.storedTo)
}
