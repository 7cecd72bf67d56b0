package timer

import (
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file finds the record that has a schedule ID, for the applier.

// recordsPerRead is the number of records of a batch for each of which one read of an ID is cheaper
// than lookAhead.
const recordsPerRead = 16

// lookupID returns what has the given schedule ID, taking buffered changes into account. An entry
// may lack its byte position.
func (ap *applier) lookupID(id string) (m idChange, _ error) {
	m, isBuffered := ap.ids[id]
	if !isBuffered {
		stored, wasRead, err := ap.index.FindID(ap.p, id)
		if wasRead {
			ap.idReads++
		}
		if err != nil || stored.Deleted {
			return idChange{deleted: true}, err
		}
		if stored.IsWhole() {
			ap.checkWhole(&stored)
			return idChange{Entry: stored.Entry}, nil
		}
		m = idChange{Entry: stored.Entry, ended: stored.Ended}
	}
	if !m.isPending() {
		return m, nil
	}
	e, ok, err := ap.get(m.Key)
	if !ok && err == nil {
		var ov index.Override
		ov, ok, err = ap.override(m.Position) // A run leaves the mapping as it is.
		if ok && err == nil {
			e, ok, err = ap.get(ov.Key)
		}
	}
	return idChange{Entry: e, deleted: !ok}, err
}

func (m *idChange) isPending() bool { return !m.deleted && m.ended == "" }

// freeID is called when an ID is cancelled or reused. It forgets the ended record and the hold of
// the ID, and returns its pending record.
func (ap *applier) freeID(id string) (e entry.Entry, ok bool, _ error) {
	m, err := ap.lookupID(id)
	if err != nil {
		return e, false, err
	}
	if ap.onSuperseded != nil {
		ap.onSuperseded(id)
	}
	ap.forget(id, &m)
	if m.isPending() && m.Flags.Has(entry.Recurs) {
		ap.mark(id, index.NotHeld)
	}
	return m.Entry, m.isPending(), nil
}

// checkWhole asserts that every change of a single record's entry has also changed its mapping.
func (ap *applier) checkWhole(m *index.IDMapping) {
	if invariant.Enabled {
		e, _, err := ap.get(m.Key)
		e.At = 0
		invariant.Check(err != nil || e == m.Entry, "the ID %q has %#v, but the entry is %#v", m.ID,
			m.Entry, e)
	}
}

// lookAhead reads the IDs of a staged batch together, so that lookupID finds them in memory.
func (ap *applier) lookAhead(b batch.Batch) error {
	var all [][]byte
	var hashes []uint64
	err := staging.EachScheduleID(b, func(id []byte, _ bool) {
		all, hashes = append(all, id), append(hashes, staging.HashID(id))
	})
	marks := make([]bool, len(all))
	if err != nil || !ap.index.MayHaveIDs(ap.p, hashes, marks) {
		return err
	}
	var ids []string
	for i, id := range all {
		if marks[i] {
			ids = append(ids, string(id))
		}
	}
	return ap.index.FindIDs(ap.p, ids, func(int, index.IDMapping) {})
}
