package schedule

import (
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/history"
)

// fillHistories gives several IDs their events, which are a minute apart and 3 ms after their due times.
func (s scheduleTranscript) fillHistories() {
	type event = history.Event
	accepted, recurs := event{Kind: history.Accepted}, event{Kind: history.Accepted, Flags: history.Recurs}
	delivered := func(offset batch.Offset) event { return event{Kind: history.Delivered, Offset: offset} }
	s.Schedules.Histories = map[[2]string]pending.History{
		{"parcels", "lost"}: {Unavailable: []pending.UnavailablePartition{{Partition: 2, Cause: "it has no leader"}}},
		{"parcels", "none"}: {Since: s.Due(-time.Hour)},
		{"parcels", "off"}:  {IsOff: true},
	}
	for key, events := range map[[2]string][]event{
		{"orders", "invoice-7"}: {accepted, delivered(4)},
		{"orders", "\xff/\x1b"}: {accepted, delivered(5)},
		{"orders", "offer"}:     {accepted, {Kind: history.Replaced}, accepted, {Kind: history.Expired}},
		{"parcels", "offer"}: {
			accepted,
			{Kind: history.Moved, NewDue: s.Due(time.Hour)},
			{Kind: history.Cancelled, Flags: history.ByOperator},
		},
		{"orders", "report"}: {
			recurs,
			{Kind: history.RunSkipped, Flags: history.Recurs, NewDue: s.Due(-58 * time.Minute)},
			{Kind: history.Delivered, Flags: history.Recurs, Offset: 6},
		},
	} {
		for i := range events {
			events[i].Time = s.Due(time.Duration(i-60) * time.Minute)
			events[i].Due = events[i].Time - 3
		}
		s.Schedules.Histories[key] = pending.History{Events: events}
	}
	s.Schedules.Add(pending.Record{
		Topic: "orders", ID: "report", Every: time.Hour, Due: s.Due(time.Hour), Position: entry.Position{Occurrence: 1},
	})
	at := s.Due(-time.Minute)
	failures := []dispatch.FailedAttempt{
		{Attempt: 1, At: at, Cause: "released", Reason: "<b>busy</b>\n\x1b[31m\tred"},
		{Attempt: 2, At: at + 1, Cause: "lock_expired"},
	}
	queue := func(group string, runs ...dispatch.JobHistory) jobs.QueueHistory {
		return jobs.QueueHistory{Group: group, Jobs: runs}
	}
	s.Shares.Histories.Queues = map[jobs.Delivery][]jobs.QueueHistory{
		{Topic: "orders", Offset: 4}: {
			queue("mails", dispatch.JobHistory{Offset: 4, State: "completed", At: at + 2, Attempts: 3, Failures: failures}),
		},
		{Topic: "orders", Offset: 5}: {
			queue("a\n\xff", dispatch.JobHistory{Offset: 5, State: "dropped", Why: "cancelled", At: at}),
			queue("mails", dispatch.JobHistory{
				Offset: 5, State: "dead", Why: "delivery_limit", At: at + 1, Attempts: 5, Failures: failures[1:],
				OmittedFailures: 4, DeadLetterTopic: "dlq.mails", RedrivenAt: at + 2,
			}, dispatch.JobHistory{
				Offset: 9, State: "retrying", Attempts: 1, NextAttempt: s.Due(time.Hour), Failures: failures[:1],
			}),
		},
	}
}

func TestScheduleHistory(t *testing.T) {
	s := newScheduleTranscript(t)
	s.fillHistories()
	for _, line := range []string{
		"--topic orders --id invoice-7", `-t orders --id "invoice-7" -o json`, "--id \xff/\x1b", "--id offer",
		"--id report", "--id none", "-t orders --id none", "-t parcels --id off",
	} {
		if err := s.run(strings.Fields("history " + line)...); err != nil {
			t.Errorf("%s: %v", line, err)
		}
	}
	for _, line := range []string{
		"--id lost", "--id lost -o json", "invoice-7", "-t orders", "--id=", "-t nowhere --id a",
	} {
		if err := s.run(strings.Fields("history " + line)...); err == nil {
			t.Errorf("%q succeeded, want an error", line)
		}
	}
	s.Golden("history.txt")
}

func TestTheHintCanBePastedIntoAShell(t *testing.T) {
	for id, want := range map[string]string{
		"invoice/7": "invoice/7", "a b;c": "'a b;c'", "it's $x": `'it'\''s $x'`, "a\x1bb": "ID", "\xff": "ID",
	} {
		if got := historyHint(&selection{topic: "orders", id: id}); !strings.HasSuffix(got, " --id "+want+"\n") {
			t.Errorf("the hint for %q is %q", id, got)
		}
	}
}
