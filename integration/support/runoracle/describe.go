package runoracle

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Describe returns a line for each request, job, step and commit of a run, and its final values.
func (h *History) Describe(id string) string {
	var lines []string
	add := func(t time.Time, format string, args ...any) {
		lines = append(lines, t.Format("15:04:05.000000 ")+fmt.Sprintf(format, args...))
	}
	for _, r := range h.Requests {
		if r.ID == id {
			add(r.Sent, "%s %.18s: verdict %d %s after %s", r.Op, r.Data, r.Verdict, r.Result,
				r.Answered.Sub(r.Sent))
		}
	}
	for _, v := range h.Views {
		if v.ID != id || !v.IsJob {
			continue
		}
		add(v.Got, "job %d at version %d: round %d, %d values, cancelled %t, failed %t, finally %t",
			v.Offset, v.Worker, v.Round, len(v.Values), v.IsCancelled, v.IsFailed, v.IsFinal)
		for _, step := range v.Steps {
			add(step.At, "job %d begins %q (%d), which %s", v.Offset, step.Name, step.Index, step.Fate)
		}
	}
	for _, c := range h.Commits {
		if c.Job.ID == id {
			add(c.Sent, "job %d commits [%s] suspend %t, end %q, restart %t: stored %t, cancelled %t",
				c.Job.Offset, textOf(c.Values), c.Suspends, c.End, c.Restart != nil, c.IsAcknowledged,
				c.ReportsCancellation)
		}
	}
	for _, r := range h.Restores {
		add(r.BackupBegan, "a backup, which is restored at %s", r.At.Format("15:04:05.000000"))
	}
	slices.Sort(lines)
	if r := h.Final[id]; r != nil {
		lines = append(lines, fmt.Sprintf("%s is %s %.300q: %s", id, r.State, r.Reason, textOf(r.Values)))
	}
	return strings.Join(lines, "\n")
}

func textOf(values []Value) string {
	var all []string
	for _, v := range values {
		all = append(all, fmt.Sprintf("%s %q %.40s", v.Kind, v.Name, v.Data))
	}
	return strings.Join(all, "; ")
}
