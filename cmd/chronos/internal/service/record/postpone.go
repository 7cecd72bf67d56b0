package record

import (
	"fmt"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

// postponeLead is how long after a count of jobs a record must be due, so that the count cannot
// include its own job. It covers the difference between the brokers' clocks.
const postponeLead = time.Second

// Postponement is a record that was stored or moved, perhaps in order to postpone the job with its
// schedule ID. That has no effect on a job that already waits in a queue.
type Postponement struct {
	ID     []byte
	Recurs bool
	Due    clock.UnixMs
}

// Postponement describes a checked record. It is the zero value if the record has no due time.
func (r *Result) Postponement() Postponement {
	due, _, err := r.Due()
	if err != nil {
		return Postponement{}
	}
	return Postponement{r.Control.ID, r.Control.Recurs(), due}
}

// NeedsCount reports whether the jobs with the ID should be counted. A record that is due at once
// is meant as a second job, and so is the run of a recurring record.
func (p Postponement) NeedsCount(t Topic, now clock.UnixMs) bool {
	return len(p.ID) > 0 && !p.Recurs && !t.ReplacesJobs && p.Due > now.Add(postponeLead)
}

// Waiting describes the jobs with one ID that are ready, blocked or waiting for a retry. A running
// job does not count, because it may schedule its own successor.
type Waiting struct {
	Jobs   int
	Queues []string // those that the caller may see
}

// Warning returns the warning for a count that has ended at now, or "".
func (p Postponement) Warning(w Waiting, now clock.UnixMs) string {
	if w.Jobs <= 0 || !p.NeedsCount(Topic{}, now) {
		return ""
	}
	where := "a queue"
	if len(w.Queues) > 0 {
		where = "queue " + strings.Join(w.Queues, " and ")
	}
	return fmt.Sprintf("an earlier job with the ID %q waits in %s, and still runs; to postpone a job, "+
		"cancel its ID first, or give the queue --replace-jobs", p.ID, where)
}
