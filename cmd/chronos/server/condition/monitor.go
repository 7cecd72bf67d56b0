package condition

import (
	"cmp"
	"slices"
	"time"
)

const (
	// remindEvery is how often an unchanged active condition is logged again.
	remindEvery = 30 * time.Minute
	// clearDelay is how long an improvement must last before it is logged. An intermittent condition
	// is therefore logged only once.
	clearDelay = 10 * time.Second
	// stuckDelay is how long readings must stay at Stuck before the condition gets that level. Stuck
	// asks for a restart, which interrupts all clients.
	stuckDelay = time.Minute
)

// Condition is an active health condition.
type Condition struct {
	Name     string        `json:"name"`
	Level    Level         `json:"level"`
	Summary  string        `json:"what"`
	Remedy   string        `json:"do"`
	Duration time.Duration `json:"-"` // time since it became active, at any level
}

// LogEntry is a change or a reminder that the caller should log.
type LogEntry struct {
	// Condition is the current state. For Cleared, Level is Fine, and Summary and Remedy describe the
	// last active state.
	Condition
	Event Event
}

// Event is the reason for a LogEntry.
type Event int

const (
	// Raised means that the condition has become active or more severe.
	Raised Event = iota
	// Reminder means that the condition is still active at the same level.
	Reminder
	// Lowered means that the condition is less severe but still active.
	Lowered
	// Cleared means that the condition is no longer active.
	Cleared
)

// Monitor tracks which conditions are active and which of their changes have been logged. It is not
// safe for concurrent use. The zero value is ready to use.
type Monitor struct {
	states []*state // one for each name, in order of first reading
}

// state is the history of one condition.
type state struct {
	Condition
	since      time.Duration // when the condition became active
	notStuckAt time.Duration // time of the last reading below Stuck

	logged    Level         // level of the last log entry
	loggedAt  time.Duration // time of the last log entry
	confirmed time.Duration // when Level was last at least the logged level
}

// Update applies readings and returns the entries to log. now is a monotonic time with any origin.
// A condition that has no reading keeps its state.
func (m *Monitor) Update(now time.Duration, readings []Reading) []LogEntry {
	var entries []LogEntry
	for _, r := range readings {
		s := m.stateOf(now, r.Name)
		s.apply(now, r)
		if event, ok := s.nextEvent(now); ok {
			entries = append(entries, LogEntry{Condition: s.Condition, Event: event})
		}
	}
	return entries
}

// Active returns the active conditions, the most severe first.
func (m *Monitor) Active() []Condition {
	var all []Condition
	for _, s := range m.states {
		if s.Level > Fine {
			all = append(all, s.Condition)
		}
	}
	SortWorstFirst(all)
	return all
}

// Levels returns the level of every condition that has had a reading, including inactive
// conditions.
func (m *Monitor) Levels() map[string]Level {
	all := make(map[string]Level, len(m.states))
	for _, s := range m.states {
		all[s.Name] = s.Level
	}
	return all
}

// SortWorstFirst sorts conditions by descending severity. The sort is stable.
func SortWorstFirst(all []Condition) {
	slices.SortStableFunc(all, func(a, b Condition) int { return cmp.Compare(b.Level, a.Level) })
}

func (m *Monitor) stateOf(now time.Duration, name string) *state {
	for _, s := range m.states {
		if s.Name == name {
			return s
		}
	}
	s := &state{Name: name, notStuckAt: now}
	m.states = append(m.states, s)
	return s
}

// apply updates the state from a reading, subject to hysteresis and stuckDelay.
func (s *state) apply(now time.Duration, r Reading) {
	level := max(r.Level, min(s.Level, r.HoldLevel))
	if r.Level < Stuck {
		s.notStuckAt = now
	} else if now-s.notStuckAt < stuckDelay {
		level = Failing
	}
	if level > Fine { // Otherwise keep the old text and duration for the Cleared entry.
		if s.Level == Fine {
			s.since = now
		}
		s.Summary, s.Remedy, s.Duration = r.Summary, r.Remedy, now-s.since
	}
	s.Level = level
}

// nextEvent returns the event to log now, if there is one, and records it as logged.
func (s *state) nextEvent(now time.Duration) (Event, bool) {
	if s.Level >= s.logged {
		s.confirmed = now
	}
	var event Event
	switch {
	case s.Level > s.logged:
		event = Raised
	case s.Level < s.logged && now-s.confirmed < clearDelay,
		s.Level == s.logged && (s.logged == Fine || now-s.loggedAt < remindEvery):
		return 0, false
	case s.Level == Fine:
		event = Cleared
	case s.Level < s.logged:
		event = Lowered
	default:
		event = Reminder
	}
	s.logged, s.loggedAt = s.Level, now
	return event, true
}
