package staging

import (
	"cmp"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/recur"
)

// This file decides what a declaration with another rule inherits from the pending job. The leader
// of the job's partition and the plan of chronos apply both use it.

// Timetable has the parts of a rule that say when its runs are due, apart from its first time.
type Timetable struct {
	Every time.Duration `json:"every,omitempty"`
	Cron  string        `json:"cron,omitempty"`
	Tz    string        `json:"tz,omitempty"`
	Start UnixMs        `json:"start,omitempty"`
}

// hasRhythmOf reports whether two timetables mean the same, apart from their starts.
func (t Timetable) hasRhythmOf(other Timetable) bool {
	if t.Every != other.Every || cmp.Or(t.Tz, "UTC") != cmp.Or(other.Tz, "UTC") {
		return false
	}
	return t.Cron == other.Cron || recur.IsSame(t.Cron, other.Cron)
}

// keepsFirst reports whether the first time is absent or the same.
func (d Declaration) keepsFirst(earlier Declaration) bool {
	return d.First == entry.Never || d.First == earlier.First
}

// keepsPhase reports whether two first times of one interval lead to the same runs after now.
// Calendar days have no fixed length, so it cannot tell for them.
func (d Declaration) keepsPhase(earlier Declaration, now UnixMs) bool {
	every := UnixMs(d.Times.Every.Milliseconds())
	return every > 0 && d.Times.Tz == "" && max(d.First, earlier.First) <= now+every &&
		(d.First-earlier.First)%every == 0
}

// Edits reports whether d takes over the series of an earlier declaration. Only a record that does
// not recur, or whose headers this version cannot read, has no timetable.
func (d Declaration) Edits(earlier Declaration) bool {
	return d.Times != (Timetable{}) && earlier.Times != (Timetable{})
}

// Resume returns the state with which d goes on, given that of the job which it edits.
func (d Declaration) Resume(earlier Declaration, job Running, now UnixMs) Running {
	if d.WantsState {
		job.Of = &earlier
		return job
	}
	job.ChangesKey = d.Key != "" && d.Key != earlier.Key
	if d.Continues(earlier) {
		return job
	}
	counted := earlier.Count - job.Left // A job without a count has counted no run.
	job.IsRetimed = d.retimes(earlier, now)
	if job.IsRetimed {
		d.retime(&job, earlier.Times, now)
	} else if d.Times.Cron != earlier.Times.Cron {
		job.Cron, job.Tz = "", "" // The record gets its new spelling.
	}
	d.limit(&job, counted, now)
	return job
}

// retimes reports whether d has other runs after now.
func (d Declaration) retimes(earlier Declaration, now UnixMs) bool {
	return !d.Times.hasRhythmOf(earlier.Times) ||
		max(d.Times.Start, now) != max(earlier.Times.Start, now) ||
		!d.keepsFirst(earlier) && !d.keepsPhase(earlier, now)
}

// limit applies the count and the end time of d to a job that has had some counted runs.
func (d Declaration) limit(job *Running, counted int32, now UnixMs) {
	job.Left = max(d.Count-counted, 0)
	isTooLate := !job.IsMoved && job.Due.Add(-job.Jitter.Offset) > d.Until
	if job.HasOwnTime {
		isTooLate = now > d.Until || d.First == entry.Never && now.Add(d.Times.Every) > d.Until
	}
	job.Ends = isTooLate || d.Count > 0 && job.Left == 0
	if job.Ends {
		job.Memory = d.End(counted, now)
	}
}

// EndsBeforeNextRun reports whether d's first time has passed, and its end leaves no run after now.
func (d Declaration) EndsBeforeNextRun(now UnixMs) bool {
	job := Running{Due: now + 1}
	d.retime(&job, d.Times, now)
	return d.First <= now && job.Due > d.Until
}

// retime moves a job's next run to the timetable of d. A run that is overdue stays so.
func (d Declaration) retime(job *Running, earlier Timetable, now UnixMs) {
	next := job.Due.Add(-job.Jitter.Offset)
	isOverdue := next <= now && !job.IsPaused && d.Times.Start <= now
	keepsInterval := d.Times.Every > 0 && d.Times.Every == earlier.Every
	isSooner := now < next && next < now.Add(d.Times.Every)
	c := batch.Control{HasTs: true, Due: d.First, LocalDue: d.LocalFirst}
	skipsAhead := d.First <= now && !isOverdue
	job.HasOwnTime, job.IsMoved = true, false
	if d.First == entry.Never && (isOverdue || keepsInterval || isSooner) {
		c.Due = next
	} else if !skipsAhead {
		return
	}
	r := Recurrence{Every: d.Times.Every, Tz: d.Times.Tz, Until: entry.Never}
	due, err := firstDue(&c, &r, now)
	ok := err == nil // The leader that accepts the declaration reports an invalid rule.
	if ok && skipsAhead {
		due, ok, _ = r.Next(0, due, now)
	}
	if ok {
		job.Due, job.HasOwnTime = max(due.Add(job.Jitter.Offset), 0), false
		job.Cron, job.Tz = r.Cron, r.Tz
	}
}

// dropDelay gives a txn-staged record the first run that it would have without a delay, which
// applies only to a new series.
func (d *Decision) dropDelay(rec *batch.Record, options *ScheduleOptions) error {
	c, err := ParseControl(*rec, options.controlNames())
	if err != nil || !c.HasDelay {
		return err
	}
	c.HasDelay, options.Recur.Every = false, c.Every
	due, err := firstDue(&c, &options.Recur, d.Appended)
	d.Due = due.Add(options.Recur.Jitter.Offset)
	return err
}
