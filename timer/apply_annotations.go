package timer

import (
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/history"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file applies what the staging log says about ended records and holds.

// applyAnnotations applies the annotations of a command batch, after its commands.
func (ap *applier) applyAnnotations(b batch.Batch) error {
	all, err := staging.ReadAnnotations(b)
	if err != nil {
		return err
	}
	for i := range all {
		a := &all[i]
		m, err := ap.lookupID(a.ID)
		if err != nil {
			return err
		}
		switch a.Kind {
		case staging.AnnotateEnded:
			ap.remember(a.ID, &m, a.Of, a.Memory)
		case staging.AnnotateForgotten:
			ap.forget(a.ID, &m)
		case staging.AnnotateAllForgotten:
			if err := ap.forgetAll(); err != nil {
				return err
			}
		case staging.AnnotateHeld, staging.AnnotateReleased, staging.AnnotateUnmerged:
			ap.applyHold(a, &m)
		}
	}
	return nil
}

// applyEnding applies a declaration at a position that has left no run. Unlike a cancellation, it
// is meant to find nothing when it is repeated.
func (ap *applier) applyEnding(d *staging.Decision, at entry.Position, record []byte) error {
	options, err := d.Options()
	if err != nil {
		return err
	}
	rec, _, err := batch.ParseRecord(record)
	if err != nil {
		return err
	}
	ap.beginStaged(history.Cancelled, options.Cancel, d, at.Offset)
	removed, err := ap.supersede(d, options.Cancel)
	if err != nil {
		return err
	}
	ap.count.cancelled += removed
	ap.remember(string(options.Cancel), &idChange{deleted: true}, at, string(rec.Value))
	return nil
}

// remember gives an ID to an ended record. has is the result of lookupID.
func (ap *applier) remember(id string, has *idChange, of entry.Position, memory string) {
	m := idChange{Position: of, ended: memory}
	if memory == "" || has.isPending() || *has == m {
		return
	}
	if has.deleted {
		ap.ended++
	}
	ap.ids[id] = m
}

// forget frees an ID if an ended record has it. has is the result of lookupID.
func (ap *applier) forget(id string, has *idChange) {
	if has.ended != "" {
		ap.ids[id] = idChange{deleted: true}
		ap.ended--
	}
}

// forgetAll frees the IDs of all ended records.
func (ap *applier) forgetAll() error {
	ids := slices.Collect(maps.Keys(ap.ids))
	err := ap.index.ScanIDs(ap.p, "", "", func(m index.IDMapping) bool {
		if m.Ended != "" {
			ids = append(ids, m.ID)
		}
		return true
	})
	if err != nil {
		return err
	}
	for _, id := range ids {
		m, err := ap.lookupID(id)
		if err != nil {
			return err
		}
		ap.forget(id, &m)
	}
	ap.mark(index.EndedMark, index.NotHeld)
	return nil
}

// applyHold changes the mark of an ID. has is the result of lookupID.
func (ap *applier) applyHold(a *staging.Annotation, has *idChange) {
	switch {
	case a.Kind == staging.AnnotateReleased || !has.isPending() || !has.Flags.Has(entry.Recurs):
		ap.mark(a.ID, index.NotHeld)
	case a.Kind == staging.AnnotateHeld:
		ap.mark(a.ID, index.Held)
	default:
		ap.mark(a.ID, index.Unmerged)
		if ap.onUnmerged != nil {
			ap.onUnmerged(a.ID)
		}
	}
}

func (ap *applier) mark(id string, h index.Hold) {
	if ap.holds == nil {
		ap.holds = map[string]index.Hold{}
	}
	ap.holds[id] = h
}

// moveMarksTo is the part of moveTo for the marks and the number of ended records.
func (ap *applier) moveMarksTo(c *index.Change, a *index.Applied) {
	_, isAllForgotten := ap.holds[index.EndedMark]
	a.Ended += ap.ended
	switch {
	case ap.ended == 0 && !isAllForgotten:
	case a.Ended > 0:
		ap.mark(index.EndedMark, index.HasEnded)
	default:
		ap.mark(index.EndedMark, index.NotHeld)
	}
	c.Holds, ap.holds, ap.ended = ap.holds, nil, 0
}
