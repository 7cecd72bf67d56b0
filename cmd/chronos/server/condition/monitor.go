package condition

import (
	"cmp"
	"slices"
	"time"
)

const (
	// remindEvery is how often the log hears of a condition that lasts.
	remindEvery = 30 * time.Minute
	// calm is how long a condition has to be over, or less bad, before the log hears of it: one that
	// comes and goes has one line.
	calm = 10 * time.Second
	// patience is how long it has to look as if only a restart would help before it is believed: one
	// stops everybody's work for a while.
	patience = time.Minute
)

// Condition is one that holds.
type Condition struct {
	Name  string        `json:"name"`
	Level Level         `json:"level"`
	What  string        `json:"what"`
	Do    string        `json:"do"`
	Lasts time.Duration `json:"-"` // since it is at all
}

// Line is one that is due in the log.
type Line struct {
	Condition // as it is now; at its end, Level is Fine and What and Do are those of before
	Event     Event
}

// Event says why a line is due.
type Event int

const (
	// Begins means that the condition has begun, or become worse.
	Begins Event = iota
	// Lasts means that it still holds.
	Lasts
	// Eases means that it is less bad and still holds.
	Eases
	// Ends means that it is over.
	Ends
)

// Monitor remembers which conditions hold, and what the log has heard of them. It is for one
// goroutine at a time. The zero value knows of none.
type Monitor struct {
	states []*state // in the order in which they were read first; one for each name
}

// state is what is known of one condition.
type state struct {
	Condition
	since time.Duration // when it began, while it holds
	stuck time.Duration // when it was last read as less than Stuck

	told      Level         // what the log has heard last
	toldAt    time.Duration // when
	confirmed time.Duration // when it was last as bad as that
}

// Look takes what was read at a time, which counts from any moment and never goes back. It returns
// the lines that are due. What is missing among the readings could not be read, and is as it was.
func (m *Monitor) Look(now time.Duration, readings []Reading) []Line {
	var due []Line
	for _, r := range readings {
		s := m.stateOf(now, r.Name)
		s.read(now, r)
		if event, ok := s.due(now); ok {
			due = append(due, Line{Condition: s.Condition, Event: event})
		}
	}
	return due
}

// Holding returns the conditions that hold, the worst first.
func (m *Monitor) Holding() []Condition {
	var all []Condition
	for _, s := range m.states {
		if s.Level > Fine {
			all = append(all, s.Condition)
		}
	}
	SortWorstFirst(all)
	return all
}

// Levels returns how bad each condition is that was ever read, those included that do not hold.
func (m *Monitor) Levels() map[string]Level {
	all := make(map[string]Level, len(m.states))
	for _, s := range m.states {
		all[s.Name] = s.Level
	}
	return all
}

// SortWorstFirst puts what is worse before what is less bad, and leaves the rest in its order.
func SortWorstFirst(all []Condition) {
	slices.SortStableFunc(all, func(a, b Condition) int { return cmp.Compare(b.Level, a.Level) })
}

func (m *Monitor) stateOf(now time.Duration, name string) *state {
	for _, s := range m.states {
		if s.Name == name {
			return s
		}
	}
	s := &state{Condition: Condition{Name: name}, stuck: now}
	m.states = append(m.states, s)
	return s
}

// read takes a reading over.
func (s *state) read(now time.Duration, r Reading) {
	level := max(r.Level, min(s.Level, r.Held))
	if r.Level < Stuck {
		s.stuck = now
	} else if now-s.stuck < patience {
		level = Failing
	}
	if level > Fine { // the line about the end says what has ended, and how long it was
		if s.Level == Fine {
			s.since = now
		}
		s.What, s.Do, s.Lasts = r.What, r.Do, now-s.since
	}
	s.Level = level
}

// due says whether the log should hear of the condition now.
func (s *state) due(now time.Duration) (Event, bool) {
	if s.Level >= s.told {
		s.confirmed = now
	}
	var event Event
	switch {
	case s.Level > s.told:
		event = Begins
	case s.Level < s.told && now-s.confirmed < calm,
		s.Level == s.told && (s.told == Fine || now-s.toldAt < remindEvery):
		return 0, false
	case s.Level == Fine:
		event = Ends
	case s.Level < s.told:
		event = Eases
	default:
		event = Lasts
	}
	s.told, s.toldAt = s.Level, now
	return event, true
}
