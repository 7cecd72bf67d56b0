package timer

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/history"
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
		case staging.AnnotateHeld, staging.AnnotateReleased:
			ap.setHeld(a.ID, a.Kind == staging.AnnotateHeld && m.isPending())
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
	m := idChange{Entry: entry.Entry{Key: entry.Key{Position: of}}, ended: memory}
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

func (ap *applier) setHeld(id string, isHeld bool) {
	if !ap.storesHolds {
		return
	}
	if ap.holds == nil {
		ap.holds = map[string]bool{}
	}
	ap.holds[id] = isHeld
}
