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

// lookupID returns the entry with the given schedule ID, taking buffered changes into account. The
// entry may lack its byte position.
func (ap *applier) lookupID(id string) (e entry.Entry, ok bool, err error) {
	mapping, isBuffered := ap.ids[id]
	if !isBuffered {
		stored, wasRead, err := ap.index.FindID(ap.p, id)
		if wasRead {
			ap.idReads++
		}
		if err != nil || stored.Deleted {
			return e, false, err
		}
		if stored.IsWhole() {
			ap.checkWhole(&stored)
			return stored.Entry, true, nil
		}
		mapping.Entry = stored.Entry
	}
	if mapping.deleted {
		return e, false, nil
	}
	if e, ok, err = ap.get(mapping.Key); ok || err != nil {
		return e, ok, err
	}
	ov, ok, err := ap.override(mapping.Position) // A run leaves the mapping as it is.
	if !ok || err != nil {
		return entry.Entry{}, false, err
	}
	return ap.get(ov.Key)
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
