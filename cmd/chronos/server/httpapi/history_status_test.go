package httpapi

import (
	"fmt"
	"strings"
	"testing"
)

func TestAStatusDoesNotDependOnTheEventsThatAreLeft(t *testing.T) {
	fourth := []FailedAttempt{{Attempt: 4, Reason: "declined"}}
	for _, test := range []struct {
		job             JobHistory
		ending, failure string
	}{
		{JobHistory{State: "dead", Attempts: 4, Failures: fourth}, "is dead after 4 failed attempts.", "declined"},
		{JobHistory{State: "running", Attempts: 5, Failures: fourth}, "is running after 4 failed attempts.", "declined"},
		{JobHistory{State: "completed", Attempts: 1}, "was completed.", ""},
		{JobHistory{State: "completed", Attempts: 3}, "was completed after 2 failed attempts.", "Attempt 2 failed"},
		{JobHistory{State: "retrying", Attempts: 3, NextAttemptMs: 9}, "after 3 failed attempts.", "Attempt 3 failed"},
	} {
		h := TopicHistory{
			Events: []HistoryEvent{{Type: eventDelivered, Offset: new(int64(0))}},
			Queues: []QueueHistory{{GroupID: groupIDOf("q"), Jobs: []JobHistory{test.job}}},
		}
		h.stateStatus()
		failure, _, _ := strings.Cut(h.LastFailure, ",")
		if !strings.HasSuffix(h.Summary, test.ending) || failure != test.failure ||
			h.Attempts != test.job.Attempts || h.NextDueMs != test.job.NextAttemptMs {
			t.Errorf("the status is %+v, want %+v", h, test)
		}
	}
}

func TestAHistoryStatesItsStatus(t *testing.T) {
	accepted, missed := HistoryEvent{Type: eventAccepted}, HistoryEvent{Type: eventCancelMissed}
	delivered := HistoryEvent{Type: eventDelivered, Offset: new(int64(0))}
	queues := func(state string, failures ...FailedAttempt) []QueueHistory {
		return []QueueHistory{{GroupID: groupIDOf("q"), Jobs: []JobHistory{{State: state, Failures: failures}}}}
	}
	declined, lost := FailedAttempt{Description: "failed", Reason: "declined"}, FailedAttempt{Description: "lost"}
	for want, h := range map[string]TopicHistory{
		`unknown false 0 ""`: {Events: []HistoryEvent{missed}},
		`unknown true 0 ""`:  {Events: []HistoryEvent{missed}, Truncated: true},
		`paused true 0 ""`:   {Pending: []PendingRun{{DueMs: 7, Recurring: true, Paused: true}}},
		`retrying true 0 "declined"`: {
			Events: []HistoryEvent{accepted, delivered}, Queues: queues("retrying", lost, declined),
		},
		`dead true 0 "lost"`: {Events: []HistoryEvent{accepted, delivered}, Queues: queues("dead", declined, lost)},
		`scheduled true 7 ""`: { // The failure is that of an earlier job.
			Events: []HistoryEvent{accepted, delivered, accepted}, Pending: []PendingRun{{DueMs: 7}},
			Queues: queues("completed", declined),
		},
		`recurring true 9 "declined"`: {
			Events:  []HistoryEvent{{Type: eventAccepted, Recurring: true}, delivered},
			Pending: []PendingRun{{DueMs: 9, Recurring: true}}, Queues: queues("dead", declined),
		},
	} {
		h.stateStatus()
		if got := fmt.Sprintf("%s %v %d %q", h.Fate, h.Known, h.NextDueMs, h.LastFailure); got != want {
			t.Errorf("the status is %s, want %s", got, want)
		}
	}
}
