package queues

import (
	"slices"
	"time"
)

// This file keeps the recent counts of a group for its charts. They are in the memory of the
// group's coordinator, so they start again when the group moves or the broker restarts.

const (
	// HistoryStep is the time between two points.
	HistoryStep = 5 * time.Second
	// historySteps makes the history ten minutes long.
	historySteps = 120
)

// Point is the state of a group's jobs at one time.
type Point struct {
	Ready    int64 `json:"Ready,omitempty"`
	Running  int64 `json:"Running,omitempty"`
	Retrying int64 `json:"Retrying,omitempty"`
	Blocked  int64 `json:"Blocked,omitempty"`
	// The rates are in jobs per second, since the previous point.
	CompletedRate float64 `json:"CompletedRate,omitempty"`
	DeadRate      float64 `json:"DeadRate,omitempty"`
	DroppedRate   float64 `json:"DroppedRate,omitempty"`
}

// history is immutable. It stores only the points that differ from their predecessors, so an idle
// group costs one point.
type history struct {
	changes []change
	// The latest point was taken at this time, with these totals.
	at                       time.Duration
	completed, dead, dropped int64
}

type change struct {
	step int64
	Point
}

func stepOf(t time.Duration) int64 { return int64(t / HistoryStep) }

// next returns the history after a measurement. The first measurement in each step counts.
func (h history) next(partitions []measurement, now time.Duration) history {
	step, isFirst := stepOf(now), len(h.changes) == 0
	if !isFirst && step == stepOf(h.at) {
		return h
	}
	next, point := history{changes: h.changes, at: now}, Point{}
	for i := range partitions {
		p := &partitions[i]
		point.Ready, point.Running = point.Ready+p.Ready+max(p.Undelivered, 0), point.Running+p.Acquired
		point.Retrying, point.Blocked = point.Retrying+p.Waiting, point.Blocked+p.Blocked
		next.completed, next.dead = next.completed+p.Totals.Accepted, next.dead+p.Totals.DeadLettered
		next.dropped += p.Totals.Dropped
	}
	if !isFirst {
		// A total falls when a topic is deleted.
		rate := func(jobs int64) float64 { return float64(max(jobs, 0)) / (now - h.at).Seconds() }
		point.CompletedRate, point.DeadRate = rate(next.completed-h.completed), rate(next.dead-h.dead)
		point.DroppedRate = rate(next.dropped - h.dropped)
	}
	for len(next.changes) > 1 && next.changes[1].step <= step-historySteps+1 {
		next.changes = next.changes[1:]
	}
	if isFirst || point != next.changes[len(next.changes)-1].Point {
		next.changes = slices.Concat(next.changes, []change{{step, point}})
	}
	return next
}

// points returns one point for each step, oldest first.
func (h history) points() (all []Point) {
	last := stepOf(h.at)
	for i, c := range h.changes {
		end := last + 1
		if i+1 < len(h.changes) {
			end = h.changes[i+1].step
		}
		for step := max(c.step, last-historySteps+1); step < end; step++ {
			all = append(all, c.Point)
		}
	}
	return all
}

func (m *monitor) historyOf(group string) history {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.histories[group]
}
