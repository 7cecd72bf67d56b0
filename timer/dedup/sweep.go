package dedup

import (
	"bytes"
	"errors"

	"github.com/chronosdb/chronosdb/timer/idfilter"
)

const (
	// sweepIDs is the number of IDs that one call to Sweep examines. Saves are blocked during the
	// call.
	sweepIDs = 8192
	// Sweeps start sweepsPerTTL times per TTL, but at most once a minute. The store therefore holds
	// the IDs of about 9/8 of the TTL.
	sweepsPerTTL = 8
	sweepMsMin   = 60_000
)

// sweep is an incremental scan of the store that deletes expired IDs and builds a new filter.
type sweep struct {
	running bool
	beganMs UnixMs
	from    []byte // key at which the next step begins
	kept    state  // totals of the IDs kept below from
	filter  *idfilter.Filter
}

// add accounts for an ID that is saved during the sweep.
func (w *sweep) add(id string) {
	if !w.running {
		return
	}
	w.filter.Add(id)
	if string(w.from) > idPrefix+id {
		w.kept.count(id, 1)
	}
}

// SweepDue reports whether a sweep is due or running. A sweep is always due after an existing store
// is opened, because every lookup reads the store until the sweep has built the filter.
func (m *Tracker) SweepDue(now UnixMs, ttlMs int64) bool {
	m.saving.Lock()
	defer m.saving.Unlock()
	s := &m.saving
	since := int64(now - s.state.sweptMs)
	m.filter.RLock()
	defer m.filter.RUnlock()
	return s.exists && (m.filter.f == nil || s.sweep.running || since < 0 ||
		since >= max(ttlMs/sweepsPerTTL, sweepMsMin))
}

// Sweep examines the next sweepIDs IDs, deletes the expired ones, and reports whether more remain.
// A completed sweep makes the ID count exact, except for expired IDs that were appended again
// during it.
func (m *Tracker) Sweep(now UnixMs, ttlMs int64) (more bool, err error) {
	m.saving.Lock()
	defer m.saving.Unlock()
	s := &m.saving
	if !s.sweep.running {
		s.sweep = sweep{
			running: true, beganMs: now, from: []byte(idPrefix), filter: idfilter.New(2 * s.state.ids),
		}
	}
	next, kept := s.state, s.sweep.kept
	var c Change
	var last []byte
	var decodeErr error
	seen := 0
	err = m.store.Scan(s.sweep.from, func(k, v []byte) bool {
		var at UnixMs
		if at, decodeErr = timeOf(v); decodeErr != nil {
			return false
		}
		if id := string(k[len(idPrefix):]); isLive(at, now, ttlMs) {
			kept.count(id, 1)
			s.sweep.filter.Add(id)
		} else {
			c.Remove = append(c.Remove, bytes.Clone(k))
			next.count(id, -1)
		}
		last = append(last[:0], k...)
		seen++
		return seen < sweepIDs
	})
	if err = errors.Join(err, decodeErr); err != nil {
		return false, err
	}
	more = seen == sweepIDs
	if !more {
		next.ids, next.bytes, next.sweptMs = kept.ids, kept.bytes, s.sweep.beganMs
	}
	if err := m.apply(&c, next); err != nil {
		return false, err
	}
	if !more {
		m.filter.Lock()
		m.filter.f = s.sweep.filter
		m.filter.Unlock()
		s.sweep = sweep{}
		return false, nil
	}
	s.sweep.from, s.sweep.kept = append(last, 0), kept
	return true, nil
}
