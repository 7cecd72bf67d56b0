package jobfloor

// This file decides when a partition forgets its older jobs, and knows which of them it has
// recalled. The floor passes a job only after a durable mark has.

// growth is the factor by which a filter grows at once.
const growth = 4

// NextMark returns the offset up to which the next mark should reach, or 0. A mark stays recent
// offsets behind the log's end, and advances by as many. It gives that up before the filters exceed
// the budget, and below the offset local, where no rebuild reads: a blind tracker makes each ID
// write to every partition.
func (t *Tracker) NextMark(local, end, recent Offset) Offset {
	j := &t.mu
	j.Lock()
	defer j.Unlock()
	if hasIDs := j.wasAsked || t.bytesLocked() > 0; !j.isKnown || !hasIDs {
		return 0
	}
	last, step := j.replays.from(), recent
	next := max(end-recent, local)
	if growth*t.bytesLocked() > t.budget.Limit() || last < j.overflowedAt {
		next, step = end, 1
	} else if last < local {
		step = 1
	}
	if next = min(next, j.groupsFloor); next < last+step {
		return 0
	}
	return next
}

// HasMarkedSince reports whether the last mark took effect when the staging log had reached end.
func (t *Tracker) HasMarkedSince(end Offset) bool {
	j := &t.mu
	j.Lock()
	defer j.Unlock()
	return j.replays.MarkedTo > 0 && j.markedAt >= end
}

// Recall identifies one search for the cutoffs of the offsets from From up to To.
type Recall struct {
	From, To Offset
	term     Term
}

// BeginRecall returns the offsets that a share group needs, and that are not recalled.
func (t *Tracker) BeginRecall() Recall {
	j := &t.mu
	j.Lock()
	defer j.Unlock()
	j.recallingFrom = j.groupsFloor
	return Recall{j.groupsFloor, j.recalledFrom, j.term}
}

// FinishRecall ends a complete recall. It holds for the offsets that the floor has not passed since
// its beginning, because each operation in that time has stored their cutoffs itself.
func (t *Tracker) FinishRecall(r Recall) {
	j := &t.mu
	j.Lock()
	defer j.Unlock()
	if j.term == r.term && j.isLeader {
		j.recalledFrom = min(j.recalledFrom, j.recallingFrom)
	}
}

// RecalledFrom returns the offset from which the jobs below the mark lack no cutoff, or None.
func (t *Tracker) RecalledFrom() Offset {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.recalledFrom
}
