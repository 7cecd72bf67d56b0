package apply

import (
	"cmp"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/clock"
	timerentry "github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/recur"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// The server decides whether a record has ended. This file is for the records that it does not
// remember, such as those that ended before version 0.6.0. Without these estimates from the
// timetable and the history, the first apply after an upgrade would run them again.

// countedRunsMax bounds the runs of a cron that are computed to find its last one.
const countedRunsMax = 100_000

// addForgotten reports whether a record without a pending or ended one has probably ended. err is
// set if the server has not said whether it has an ended one, which the record might continue.
func (p *plan) addForgotten(
	one *declared, want *job, earlier past, err error, now clock.UnixMs,
) bool {
	switch {
	case want.hasElapsed(now):
	case want.wouldRepeat(earlier, now):
		err = cmp.Or(err, earlier.err)
	default:
		return false
	}
	if err != nil {
		p.errors.add(one.line, "cannot tell whether %q has run: %v; try again", one.id, err)
	} else {
		p.addEnded(one)
	}
	return true
}

// hasElapsed reports whether all runs of the record's timetable are in the past.
func (j *job) hasElapsed(now clock.UnixMs) bool {
	c := j.control
	if j.isPastItsEnd(now) {
		return true
	}
	if !c.HasCount || !j.hasStart() {
		return false
	}
	if c.Every > 0 {
		return int64(now-c.Due)/c.Every.Milliseconds() >= int64(c.Count-1) && now > c.Due
	}
	cron, err := recur.Parse(string(c.Cron), string(c.Tz))
	run, ok := c.Start-1, err == nil && c.Count <= countedRunsMax
	for i := int32(0); ok && i < c.Count && run < now; i++ {
		run, ok = cron.Next(run)
	}
	return ok && run < now
}

// isPastItsEnd reports whether the record's end time or years leave no first run.
func (j *job) isPastItsEnd(now clock.UnixMs) bool {
	c := j.control
	c.HasUntil = false
	next, err := staging.FirstDue(&c, now) // The file was checked, so only the years can be over.
	return err != nil || j.control.HasUntil && j.control.Until < max(next, now)
}

// hasStart reports whether the times of the runs are the same whenever the record is declared.
func (j *job) hasStart() bool { return j.control.HasTs || j.control.Start != 0 }

// past is what history says of a record that is not pending.
type past struct {
	idleSince   clock.UnixMs // It has certainly not run after this time.
	hasFinished bool         // It has had its last run.
	// cutAfter is the number of its runs if a producer has cancelled it, as an edit that ends it does.
	cutAfter int64
	// err is set if the server has not answered, so that idleSince is only a precaution.
	err error
}

func pastOf(h *httpapi.TopicHistory) past {
	p, runs := past{idleSince: h.SinceMs}, int64(0)
	for _, e := range h.Events {
		at, _ := timerentry.ParsePosition([]byte(e.Position)) // The server has formatted it.
		p.idleSince = max(p.idleSince, e.AtMs)
		switch e.Type {
		case "replaced":
			runs += int64(at.Occurrence)
		case "ended":
			p.hasFinished, p.cutAfter, runs = true, 0, 0
		case "cancelled":
			p.cutAfter, runs = runs+int64(at.Occurrence), 0
			if e.IsByOperator() {
				p.cutAfter = 0
			}
		case "cancel_missed": // A cancellation after the end asks for a new series.
			p.cutAfter = 0
		}
	}
	return p
}

// wouldRepeat reports whether declaring a record that is not pending could only repeat its runs.
func (j *job) wouldRepeat(p past, now clock.UnixMs) bool {
	if j.Count > 0 && p.cutAfter >= int64(j.Count) {
		return true
	}
	return j.First <= p.idleSince && j.EndsBeforeNextRun(now)
}
