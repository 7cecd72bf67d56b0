package pending

import (
	"cmp"
	"context"
	"errors"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// These values of Result.Reason also apply to an extra run.
const (
	ReasonNotRecurring = "it does not recur; a single record can be moved or cancelled"
	ReasonNotPending   = reasonNotPending
)

// setPaused executes PauseRecord or ResumeRecord. The position may be that of an earlier run.
func setPaused(ctx context.Context, n Node, o Command) (Result, error) {
	for range executeTriesMax {
		part, e, err := find(n, o)
		var r Record
		if err == nil {
			r, _, err = read(part, e)
		}
		if err == nil {
			err = checkHome(ctx, part, &r)
		}
		switch {
		case errors.Is(err, ErrNotPending), errors.Is(err, errNoLongerPending):
			return Result{Reason: reasonNotPending}, nil
		case err != nil:
			return Result{}, err
		case !r.Recurs():
			return Result{Reason: ReasonNotRecurring}, nil
		}
		if part.Schedule().Delivering([]entry.Entry{e})[0] {
			r.State = StateDelivering
		}
		commands := pauseCommands(&r, o.Op == PauseRecord, clock.ToMs(n.Clock().Now()))
		outcome, err := part.PauseRecord(ctx, commands)
		if err != nil || outcome == timer.OutcomeDone {
			return Result{Done: err == nil}, err
		}
	}
	return Result{Reason: reasonChanged}, nil
}

// pauseCommands returns the batch that pauses or resumes a record. A paused record is overdue while
// the deliveries of its partition are suspended. Its resume then skips the runs that it has missed.
func pauseCommands(r *Record, pause bool, now timer.UnixMs) []staging.Command {
	c := staging.Command{
		Op: staging.OpPauseRecord, Key: entry.Key{Due: r.Due, Position: r.Position}, ID: []byte(r.ID),
	}
	if pause {
		return []staging.Command{c}
	}
	c.Op = staging.OpResumeRecord
	if !r.Paused || r.Due > now || r.State == StateDelivering {
		return []staging.Command{c}
	}
	skip := r.rule().Skip(c.Key, r.ID, cmp.Or(r.Scheduled, r.Due), now, staging.CausePaused)
	return []staging.Command{c, skip}
}
