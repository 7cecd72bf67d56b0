package consumer

// writes tracks whether the log matches the group in memory.
type writes struct {
	begun, ended uint64 // numbers of writes started and completed
	// taintedUpTo is the last write that had started when a write failed. Writes up to it may depend
	// on records that are missing from the log.
	taintedUpTo uint64
	// needsSnapshot makes the next operation write the whole group, for example after a failed write.
	needsSnapshot bool
	// stored means that the log may contain records of the group.
	stored bool
	// removed holds the IDs of removed members whose records may still be in the log.
	removed map[string]struct{}
}

// takeRecords ends an operation and returns its records. The group epoch is written first, so that
// the log never has a member epoch above the group epoch.
func (g *Group) takeRecords() []Record {
	changes := g.changes
	if g.epochChanged {
		changes = append([]Record{g.epochRecord()}, changes...)
	}
	if g.writes.needsSnapshot {
		changes = g.snapshot()
	}
	g.changes, g.epochChanged, g.writes.needsSnapshot = nil, false, false
	if len(changes) > 0 {
		g.writes.begun++
		g.writes.stored = true
	}
	return changes
}

// CompleteWrite records the outcome of the oldest in-flight write, and reports whether its response
// may be sent. The result is false if the write failed, or was in flight when an earlier write
// failed. The member then retries, and the next operation or Tick writes the whole group.
func (g *Group) CompleteWrite(err error) bool {
	w := &g.writes
	w.ended++
	if err != nil {
		w.needsSnapshot, w.taintedUpTo = true, w.begun
	}
	if g.IsDurable() {
		clear(w.removed)
	}
	return w.ended > w.taintedUpTo
}

// IsDurable reports whether the log has the group's complete state. A response without records then
// need not wait.
func (g *Group) IsDurable() bool {
	return g.writes.begun == g.writes.ended && !g.writes.needsSnapshot
}

// IsStored reports whether the log may contain records of the group. If so, the group must stay in
// memory until the tombstones from Delete are durable.
func (g *Group) IsStored() bool { return g.writes.stored }

// snapshot returns the records of the whole group, and tombstones for the removed members that may
// still be in the log.
func (g *Group) snapshot() []Record {
	records := []Record{g.epochRecord()}
	for id := range g.writes.removed {
		if g.members[id] == nil {
			records = append(records, g.tombstones(id)...)
		}
	}
	members := g.sorted()
	for _, m := range members {
		records = append(records, g.memberRecord(m))
	}
	for _, m := range members {
		records = append(records, g.targetRecord(m))
	}
	records = append(records, g.targetEpochRecord())
	for _, m := range members {
		records = append(records, g.currentRecord(m))
	}
	return records
}

// Delete returns the tombstones of an empty group. The caller may discard the group once they are
// durable. The group remains usable until then, and if the write fails.
func (g *Group) Delete() []Record {
	for id := range g.writes.removed {
		g.changes = append(g.changes, g.tombstones(id)...)
	}
	g.changes = append(g.changes,
		Record{Key: groupKey(kindTargetEpoch, g.id)}, Record{Key: groupKey(kindGroup, g.id)})
	g.writes.needsSnapshot = false
	return g.takeRecords()
}

func (g *Group) storeMember(m *member) { g.storeOf(m, g.memberRecord(m)) }

func (g *Group) storeTarget(m *member) { g.storeOf(m, g.targetRecord(m)) }

func (g *Group) storeCurrent(m *member) { g.storeOf(m, g.currentRecord(m)) }

func (g *Group) storeOf(m *member, r Record) {
	g.updateSize(m)
	g.changes = append(g.changes, r)
}

func (g *Group) storeTargetEpoch() { g.changes = append(g.changes, g.targetEpochRecord()) }

func (g *Group) storeRemoval(id string) {
	g.writes.removed[id] = struct{}{}
	g.changes = append(g.changes, g.tombstones(id)...)
}
