package timer

import (
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file notices that retention has passed all marks of a trail, which an idle partition would
// otherwise keep for ever. See "Forgotten jobs" in DESIGN.md.

// trailCheckMs is the time between two checks of a trail.
const trailCheckMs = 3_600_000

// trailMarks sums up the marks below the staging offset readTo. Schedule.cleaning guards it.
type trailMarks struct {
	checkedAt UnixMs
	readTo    Offset
	// live has the highest mark of each partition that has records below it.
	live map[int32]staging.Mark
}

func (t *trailMarks) add(m staging.Mark) {
	last := t.live[m.Partition]
	start := max(m.LogStart, last.LogStart)
	if last.End > m.End {
		m = last
	}
	m.LogStart = start
	if m.HasJobs() {
		t.live[m.Partition] = m
	} else {
		delete(t.live, m.Partition)
	}
}

// CheckTrail reads the new marks. It returns those that keep the trail, which the leader should
// store again if their LogStart has risen. It does nothing within trailCheckMs of the last check.
// The rules for calling Clean apply.
func (s *Schedule) CheckTrail(pace func(bytes int) error) ([]staging.Mark, error) {
	s.cleaning.Lock()
	defer s.cleaning.Unlock()
	t, now := &s.cleaning.last.trail, s.wall()
	if isRecent := now >= t.checkedAt && now < t.checkedAt+trailCheckMs; isRecent || s.IsRecovering() {
		return nil, nil
	}
	t.checkedAt = now
	c := cleaner{storage: s.storage, s: s, r: &CleanRequest{Pace: pace}}
	_, applied := s.Progress()
	if hasMarks, err := c.mayHaveMarks(); !hasMarks {
		return nil, err
	}
	if t.live == nil {
		t.live = map[int32]staging.Mark{}
	}
	err := c.eachMark(t.readTo, applied, func(_ Offset, m staging.Mark) error {
		t.add(m)
		return nil
	})
	if err != nil {
		return nil, err
	}
	t.readTo = applied
	marks := make([]staging.Mark, 0, len(t.live))
	for _, partition := range slices.Sorted(maps.Keys(t.live)) {
		marks = append(marks, t.live[partition])
	}
	return marks, nil
}
