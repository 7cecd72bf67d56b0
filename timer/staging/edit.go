package staging

import (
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

// keepsFirst reports whether the first time is absent or the same.
func (d Declaration) keepsFirst(earlier Declaration) bool {
	return d.First == entry.Never || d.First == earlier.First
}

// Edits reports whether d takes over the job of an earlier declaration. Otherwise it names a new
// first run, and starts afresh. A first time that is a whole interval ago only sets the phase.
func (d Declaration) Edits(earlier Declaration, now UnixMs) bool {
	if d.Times == (Timetable{}) || earlier.Times == (Timetable{}) {
		return d.Continues(earlier)
	}
	return d.keepsFirst(earlier) || d.First.Add(d.Times.Every) <= now || d.isSameLocally(earlier)
}

// isSameLocally reports whether only the zone has moved the first time. LocalFirst cannot tell,
// because a stored record has an absolute time.
func (d Declaration) isSameLocally(earlier Declaration) bool {
	local, err := recur.EveryDays(1, d.First, d.Times.Tz)
	before, _ := recur.EveryDays(1, earlier.First, earlier.Times.Tz)
	return err == nil && local == before
}

// Resume returns the state with which d goes on, given that of the job which it edits.
func (d Declaration) Resume(earlier Declaration, job Running, now UnixMs) Running {
	if d.WantsState {
		job.Of = &earlier
		return job
	}
	if d.Continues(earlier) {
		return job
	}
	counted := earlier.Count - job.Left // A job without a count has counted no run.
	job.IsRetimed = d.retimes(earlier)
	if job.IsRetimed {
		d.retime(&job, earlier.Times, now)
	}
	d.limit(&job, earlier, counted, now)
	return job
}

// retimes reports whether d has another timetable.
func (d Declaration) retimes(earlier Declaration) bool {
	return d.Times != earlier.Times || !d.keepsFirst(earlier)
}

// limit applies the count and the end time of d to a job that has had some counted runs. Another
// timetable together with another count is a new series, to which those runs do not belong.
func (d Declaration) limit(job *Running, earlier Declaration, counted int32, now UnixMs) {
	if d.retimes(earlier) && d.Count != earlier.Count {
		counted = 0
	}
	job.Left = max(d.Count-counted, 0)
	isTooLate := !job.IsMoved && job.Due.Add(-job.Jitter.Offset) > d.Until
	if job.HasOwnTime {
		isTooLate = now > d.Until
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
