package group

import "maps"

// forgetMarks replaces the oldest marks by a state: those whose bytes were dropped, and half of all
// when they are too many. Who needs one of them gets a copy.
func (g *Group) forgetMarks() error {
	l := &g.marks
	to := max(g.oldHalf(), g.lastDropped())
	if g.intake.rewrites.Swap(false) {
		if err := g.own.Roll(); err != nil {
			return g.judgeOwn(err)
		}
		to = l.applied.index
	} else if to <= l.base.index {
		return nil
	}
	r := g.newRecord()
	r.base = l.stateAt(to)
	isDeleted := func(id PartitionID, _ Position) bool { return g.o.Host.IsDeleted(id) }
	maps.DeleteFunc(r.base.positions, isDeleted)
	maps.DeleteFunc(l.applied.positions, isDeleted)
	maps.DeleteFunc(l.newest, isDeleted)
	start := g.own.End()
	if err := g.writeAhead(r); err != nil {
		return g.judgeOwn(err)
	}
	l.forget(r.base)
	g.metDropped = false
	if len(l.list) > 0 {
		start = l.list[0].written
	}
	g.round.then = func() error { return g.trimOwnLog(start) }
	return nil
}

// oldHalf returns where the older half of the marks ends, if they are too many and it is applied.
// For a rewrite of the Raft log it returns the end of all that are applied.
func (g *Group) oldHalf() (end Index) {
	l := &g.marks
	if g.intake.rewrites.Load() {
		return l.applied.index
	}
	if l.size <= g.o.MarkBytes {
		return 0
	}
	for size, i := l.size, 0; size > g.o.MarkBytes/2; i++ {
		size, end = size-l.list[i].size(), l.list[i].index()
	}
	if end > l.applied.index {
		return 0
	}
	return end
}

// lastDropped returns the newest mark of which bytes are gone, once a follower has needed one.
func (g *Group) lastDropped() Index {
	l := &g.marks
	for i := l.applied.index; g.metDropped && i > l.base.index; i-- {
		for _, s := range l.at(i).steps {
			r := g.o.Host.Replica(s.partition)
			for _, kind := range kinds {
				if r != nil && s.from[kind] < min(s.to[kind], droppedBelow(r.Log(kind))) {
					return i
				}
			}
		}
	}
	g.metDropped = false
	return 0
}

// trimOwnLog deletes the records below an offset, and lets the next start check only new ones.
func (g *Group) trimOwnLog(start Offset) error {
	if err := g.own.AdvanceStart(start); err != nil {
		return g.judgeOwn(err)
	}
	return g.judgeOwn(g.own.Checkpoint())
}
