package dedup

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/idfilter"
)

// Replayer adds the IDs that are in the logs but not in the store. It runs during recovery, before
// the Tracker is used. IDs may be added in any order, and the latest append time wins.
type Replayer struct {
	m   *Tracker
	ids map[string]UnixMs
}

// SavedEnds returns the log offsets up to which the store holds all IDs. ok is false if the store
// has no state for the partition.
func (m *Tracker) SavedEnds() (ends Ends, ok bool) {
	m.saving.Lock()
	defer m.saving.Unlock()
	return m.saving.state.savedEnds, m.saving.exists
}

// Replay starts a replay. If reset is set it first clears the store, which is necessary if the
// store is invalid or holds an incomplete rebuild.
func (m *Tracker) Replay(reset bool) (*Replayer, error) {
	m.saving.Lock()
	defer m.saving.Unlock()
	if reset {
		if err := m.store.Drop(); err != nil {
			return nil, err
		}
		m.saving.state, m.saving.exists, m.saving.sweep = state{}, false, sweep{}
		m.filter.Lock()
		m.filter.f = idfilter.New(0)
		m.filter.Unlock()
		m.publish()
	}
	return &Replayer{m: m, ids: map[string]UnixMs{}}, nil
}

// Add adds an ID, removing any JSON quotes around it.
func (l *Replayer) Add(id []byte, appended UnixMs) error {
	id = batch.WithoutQuotes(id)
	if known, ok := l.ids[string(id)]; ok {
		if appended > known {
			l.ids[string(id)] = appended
		}
		return nil
	}
	l.ids[string(id)] = appended
	if len(l.ids) < generationIDs {
		return nil
	}
	return l.write(nil)
}

// End completes the replay up to the given log offsets, which must be durable.
func (l *Replayer) End(ends Ends) error {
	if _, ok := l.m.SavedEnds(); !ok && len(l.ids) == 0 && l.m.ids.Load() == 0 {
		return nil // Store nothing for a partition without IDs.
	}
	return l.write(&ends)
}

// write saves the buffered IDs. If ends is nil, the saved offsets do not advance, so the IDs are
// replayed again after a crash.
func (l *Replayer) write(ends *Ends) error {
	m := l.m
	m.saving.Lock()
	defer m.saving.Unlock()
	next := m.saving.state
	w := newWriter(len(l.ids))
	m.filter.Lock()
	defer m.filter.Unlock()
	for id, at := range l.ids {
		known := never
		_, err := m.store.Get([]byte(idPrefix+id), func(v []byte) (err error) {
			known, err = timeOf(v)
			return err
		})
		if err != nil {
			return err
		}
		if known == never {
			next.count(id, 1)
			m.trackStoredLocked(id)
		}
		if at > known {
			w.add(id, at)
		}
		m.latest.Store(max(m.latest.Load(), int64(at)))
	}
	clear(l.ids)
	if ends != nil {
		next.savedEnds = *ends
	}
	if ends != nil || m.saving.exists {
		return m.apply(&w.change, next)
	}
	m.saving.state = next
	m.publish()
	return m.store.Apply(&w.change)
}
