package httpapi

import (
	"cmp"
	"fmt"
	"slices"
)

// This file states the status of an ID, so that no client derives its own from the events.

// stateStatus fills in the fields that sum the history up.
func (t *TopicHistory) stateStatus() {
	t.Fate, t.Summary = t.summarize()
	// A cancellation leaves an event even if no record has ever had its ID.
	t.Known = t.Fate != fateUnknown || t.Truncated ||
		slices.ContainsFunc(t.Events, func(e HistoryEvent) bool { return e.Type != eventCancelMissed })
	for _, p := range t.Pending {
		if !p.Paused && (t.NextDueMs == 0 || p.DueMs < t.NextDueMs) {
			t.NextDueMs = p.DueMs
		}
	}
	j := t.currentJob()
	if j == nil {
		return
	}
	t.Attempts, t.LastFailure = j.Attempts, j.lastFailure()
	if t.Fate == fateRetrying {
		t.NextDueMs = j.NextAttemptMs
	}
}

// lastFailure returns "" only if no attempt is known to have failed.
func (j *JobHistory) lastFailure() string {
	if n := len(j.Failures); n > 0 {
		return cmp.Or(j.Failures[n-1].Reason, j.Failures[n-1].Description)
	}
	if n := j.failedAttempts(); n > 0 {
		return fmt.Sprintf("Attempt %d failed, and the history does not have its reason.", n)
	}
	return ""
}

// currentJob returns the job that the fate describes, or that of the latest run. It is nil for a
// single record that was never delivered, although earlier records with its ID may have jobs.
func (t *TopicHistory) currentJob() *JobHistory {
	var latest, described *JobHistory
	for _, q := range t.Queues {
		for i := range q.Jobs {
			if latest = &q.Jobs[i]; latest.State == t.Fate {
				described = latest
			}
		}
	}
	if described != nil {
		return described
	}
	for _, e := range slices.Backward(t.Events) {
		if e.Type == eventAccepted && !e.Recurring {
			return nil
		}
		if e.Type == eventAccepted || e.Type == eventDelivered {
			break
		}
	}
	return latest
}
