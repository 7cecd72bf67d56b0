package apply

import (
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/clock"
	timerentry "github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// outlook says when a recurring record runs after a change. Its times leave out the jitter.
type outlook struct {
	NextRunMs clock.UnixMs `json:"next_run_ms,omitempty"`
	// FormerRunMs is the time that the next run had, if the change moves it.
	FormerRunMs clock.UnixMs `json:"former_run_ms,omitempty"`
	RunsLeft    int32        `json:"runs_left,omitempty"`
	IsPaused    bool         `json:"paused,omitempty"`
	Ends        bool         `json:"ends,omitempty"`

	now               clock.UnixMs
	isEdit, hasJitter bool
}

// stateOf returns what an edit can inherit from a pending record.
func stateOf(s *httpapi.Schedule) staging.Running {
	state := staging.Running{Due: s.DueMs, IsPaused: s.Paused}
	if r := s.Recurrence; r != nil {
		at, _ := timerentry.ParsePosition([]byte(s.Position)) // The server has formatted it.
		state.Left = max(r.Count-int32(at.Occurrence), 0)
		state.Due = state.Due.Add(-time.Duration(r.JitterOffsetMs) * time.Millisecond)
	}
	return state
}

// firstRun returns the outlook of a new series.
func (j *job) firstRun(now clock.UnixMs) outlook {
	due, _ := staging.FirstDue(&j.control, now) // hasElapsed covers the errors.
	return outlook{
		NextRunMs: max(due, now), RunsLeft: j.Count, now: now, Ends: j.hasElapsed(now),
		hasJitter: j.control.Jitter > 0,
	}
}

// revive adds what a record inherits from an ended one.
func (o *outlook) revive(next staging.Running) {
	o.RunsLeft, o.Ends = next.Left, false
	if !next.HasOwnTime {
		o.NextRunMs = next.Due
	}
}

// resume adds what want inherits from a pending record, and reports whether the timetable stays.
func (o *outlook) resume(want, has *job, state staging.Running, now clock.UnixMs) (stays bool) {
	o.isEdit = want.Edits(has.Declaration)
	if o.isEdit {
		next := want.Resume(has.Declaration, state, now)
		o.RunsLeft, stays = next.Left, !next.IsRetimed
		if !next.HasOwnTime {
			o.NextRunMs, o.Ends = next.Due, false
		}
		o.Ends = o.Ends || next.Ends
	}
	o.IsPaused = state.IsPaused
	if o.IsPaused {
		o.NextRunMs = 0
	} else if o.NextRunMs != state.Due {
		o.FormerRunMs = state.Due
	}
	return stays
}

func (o *outlook) lines() string {
	text := output.Timestamp(o.NextRunMs)
	switch {
	case o.IsPaused:
		text = "none while it is paused"
	case o.NextRunMs == 0:
		return ""
	case o.NextRunMs <= o.now:
		text = "now"
	}
	if o.FormerRunMs != 0 {
		text = output.Timestamp(o.FormerRunMs) + " -> " + text
	}
	if o.hasJitter && !o.IsPaused {
		text += ", plus jitter"
	}
	if o.RunsLeft > 0 {
		text += fmt.Sprintf("\n  runs left: %d", o.RunsLeft)
	}
	return "  next run: " + text + "\n"
}
