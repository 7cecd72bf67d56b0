package timer

import (
	"slices"

	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/history"
)

// This file looks up the history of a schedule ID, and the notes of share groups. The caller
// updates the index first. Each lookup waits for the current step, and then reads without a lock.

// History is what one partition knows about a schedule ID.
type History struct {
	Events      []history.Event // oldest first
	Since       UnixMs          // the start of the period that history covers
	IsTruncated bool            // older events are left out
}

// journalView is the journal at one moment.
type journalView struct {
	history.State
	since    UnixMs           // the start of the period that history covers
	inFlight []entry.Position // the deliveries of cancelled records that the journal lacks
}

// viewJournal applies the deliveries that consumers can already see, and returns the journal.
func (s *Schedule) viewJournal() (v journalView, _ error) {
	if s.IsRecovering() {
		return v, ErrIndexBehind
	}
	st := &s.step
	st.Lock()
	defer st.Unlock()
	switch {
	case st.failed != nil:
		return v, st.failed
	case st.role == roleIdle:
		return v, ErrNotLeader
	case st.role == roleLeader && Offset(s.partitionHW.Load()) >= st.window.NextCommit():
		defer s.wakeLoop() // The loop appends the resulting commands, or reports the failure.
		if _, err := s.tail(); err != nil {
			return v, s.failLocked(err)
		}
		s.publishPending()
	}
	s.rewindJournal()
	v.State = st.journal.State
	v.since = max(v.Since, min(s.historyFrom(), s.wall()))
	for p, f := range st.inFlight.All {
		if f.cancelled {
			v.inFlight = append(v.inFlight, p)
		}
	}
	return v, nil
}

// History returns the newest events of a schedule ID that the bounds select.
func (s *Schedule) History(id string, before history.Bounds) (History, error) {
	v, err := s.viewJournal()
	if err != nil || !s.isHistoryOn() {
		return History{Since: v.since}, err
	}
	raw, isTruncated, err := v.Lookup(s.index.History(s.partition), []byte(id), before)
	if err != nil {
		return History{}, err
	}
	events := history.Resolve(raw, func(p entry.Position) bool {
		return slices.Contains(v.inFlight, p)
	})
	events = slices.DeleteFunc(events, func(e history.Event) bool { return !before.Has(&e) })
	// An expired event may have decided a later one, so it is removed only now.
	kept := slices.DeleteFunc(events, func(e history.Event) bool { return e.Time < v.since })
	isTruncated = isTruncated && len(kept) == len(events)
	return History{Events: kept, Since: v.since, IsTruncated: isTruncated}, nil
}

// Notes returns the newest notes of an offset, oldest first.
func (s *Schedule) Notes(o Offset) (notes []history.Note, isTruncated bool, _ error) {
	v, err := s.viewJournal()
	if err != nil || !s.isHistoryOn() {
		return nil, false, err
	}
	v.Since = v.since
	return v.Notes(s.index.History(s.partition), o)
}

// HistorySince returns the start of the period that history covers. That is the current time if
// the schedule cannot tell.
func (s *Schedule) HistorySince() UnixMs {
	v, err := s.viewJournal()
	if err != nil {
		return s.wall()
	}
	return v.since
}
