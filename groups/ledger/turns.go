package ledger

import (
	"slices"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// If the keys take turns, no record is acquired straight from the log. The ledger reads ahead
// (Reach), and parks each record as Released without a due time. Such a record is in line: it waits
// in the lane of its key (lanes.go), as does a record whose backoff has ended or that has got its
// key under ordering. Deal makes the records ready whose turn it is, and Acquire then treats them
// like any retry.

const (
	// inLine is the entry.until of a record that waits for its turn. It is stored as 0.
	inLine = -1
	// ringMax is the number of keys that wait for a turn at which reading ahead pauses. A further key
	// would have to wait for all of them anyway.
	ringMax = 20_000
	// aheadMin is the least room that is worth reading ahead while there are other records to deal.
	// aheadMax limits the records of one read.
	aheadMin, aheadMax = 1024, 32 << 10
)

// TakesTurns reports whether the keys take turns.
func (l *Ledger) TakesTurns() bool { return l.lanes != nil }

// HasRecentStarts reports whether the rate limit of a key still depends on its earlier starts,
// which a new ledger would not know.
func (l *Ledger) HasRecentStarts() bool { return l.lanes != nil && l.lanes.recent != nil }

// resetLanes empties the lanes, which the scan of the index then fills.
func (l *Ledger) resetLanes() {
	old, from, to := l.lanes, int64(0), int64(inLine)
	if l.rules.Keys.takeTurns() {
		l.lanes = newLanes(l.rules.Keys, old)
	} else {
		l.lanes, from, to = nil, inLine, 0
	}
	for i := range l.entries {
		if e := &l.entries[i]; e.phase.AwaitsRetry() && e.until == from {
			l.updateCounts(e, -1)
			e.until = to
			l.updateCounts(e, 1)
		}
	}
	l.setParked(l.parked)
}

// enter adds a record to the lanes that a scan or Reach has found. t is nil if it has no tag.
func (l *Ledger) enter(offset batch.Offset, span *share.Span, t *Tag) {
	var key, holds uint64
	if t != nil {
		key, holds = t.Lane, t.Key
	}
	switch {
	case l.lanes == nil:
	case span.Phase == share.Acquired:
		l.lanes.setSeat(offset, seat{key: key}, seatRunning)
	case span.Phase == share.Blocked && key == holds: // The index will tell its key.
	case span.Phase == share.Blocked || span.Due > 0:
		l.lanes.setSeat(offset, seat{key: key}, seatAside)
	case span.Count > 0:
		l.lanes.setSeat(offset, seat{key: key}, seatInLine)
	default:
		l.lanes.addFresh(offset, key)
	}
}

// reseat tells the lanes that a record moves to another phase or due time. It returns the value for
// entry.until: a record that would be ready gets in line instead.
func (l *Ledger) reseat(e *entry, to share.Phase, until int64) int64 {
	t, state := l.lanes, seatAside
	if to.AwaitsRetry() && until <= 0 {
		until, state = inLine, seatInLine
	}
	switch {
	case l.index.awaitsScan(e.offset), until == inLine && e.until == inLine:
	case to.AwaitsRetry():
		s, ok := t.seats[e.offset]
		if !ok {
			s.key = l.index.holdings[e.offset].key
		}
		t.setSeat(e.offset, s, state)
	default:
		t.finish(e.offset)
		if e.until == inLine {
			t.dropped++
		}
	}
	return until
}

// lineUp prepares the entry of a parked retry with the given due time. One without is in line
// already. Another needs a Change, which parks it again.
func (l *Ledger) lineUp(e *entry, due clock.UnixMs) {
	e.until = inLine
	if due > 0 {
		e.until, e.isDirty, l.isDirty = int64(due), true, true
		e.until = l.reseat(e, e.phase, 0)
	}
}

// tickLanes applies the time to the lanes, and reports whether a key may get a turn again.
func (l *Ledger) tickLanes(at Moment) bool {
	if l.lanes == nil {
		return false
	}
	if l.lanes.dropped > readyMax+l.Len()/16 { // A scan is cheaper than dealing all those.
		l.resetIndex()
		return true
	}
	return l.lanes.advance(at.Running)
}

// hasTurns reports whether Deal would probably find a record.
func (l *Ledger) hasTurns() bool {
	return l.lanes != nil && l.lanes.inRing > 0 && l.index.isComplete()
}

// ReadAhead returns how many more records Reach should pass now, if the log has that many.
func (l *Ledger) ReadAhead() int {
	if l.lanes == nil || l.lanes.inRing >= ringMax || !l.index.isComplete() ||
		l.hasTurns() && l.room() < min(aheadMin, l.rules.WaitingMax/2) {
		return 0
	}
	return max(min(l.room(), aheadMax), 0)
}

// undealt is Available for a ledger whose keys take turns, and that has no ready record.
func (l *Ledger) undealt(w *Demand, end batch.Offset, limit int) Availability {
	s := Availability{From: l.next, Next: l.next, NeedsDeal: true}
	s.CanAcquireNew = !w.NoNew && l.ReadAhead() > 0
	if s.CanAcquireNew {
		s.Records = int(max(min(end-l.next, batch.Offset(limit)), 0))
	}
	if l.hasTurns() {
		s.Records = min(s.Records+l.lanes.listed, limit)
	}
	s.AtLimit = s.Records == limit
	return s
}

// Deal makes as many records ready as w may acquire, and at most limit, by giving the keys their
// turns. It waits until the last deal is used up, because records are acquired in offset order, and
// those with high offsets would otherwise starve. It reports whether any record is ready.
func (l *Ledger) Deal(w *Demand, limit int, at Moment) bool {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	if limit = min(limit, w.Records, l.credit(w)); l.lanes == nil || limit <= 0 {
		return l.ready > 0
	}
	for l.lanes.advance(at.Running); l.ready == 0 && l.hasTurns(); {
		offsets := l.lanes.deal(limit)
		slices.Sort(offsets)
		l.load(l.parked.Select(offsets))
		for _, offset := range offsets {
			if e := l.entryAt(offset); e == nil {
				l.lanes.finish(offset)
				l.lanes.dropped--
			} else {
				l.updateCounts(e, -1)
				e.until = 0
				l.updateCounts(e, 1)
			}
		}
	}
	return l.ready > 0
}
