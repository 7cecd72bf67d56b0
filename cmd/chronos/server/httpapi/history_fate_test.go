package httpapi_test

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/history"
)

// setJobs gives the ID "x" one delivered record for each job of the queue a, and then the other events.
func (x *node) setJobs(all []dispatch.JobHistory, isVoid bool, others ...history.Event) {
	var events []history.Event
	x.shares.Histories.Queues = map[jobs.Delivery][]jobs.QueueHistory{}
	for i, j := range all {
		j.Offset = batch.Offset(i)
		events = append(events, history.Event{Kind: history.Accepted},
			history.Event{Kind: history.Delivered, Offset: j.Offset})
		x.shares.Histories.Queues[jobs.Delivery{Topic: "orders", Offset: j.Offset}] = []jobs.QueueHistory{
			{Group: "a", Jobs: []dispatch.JobHistory{j}, IsVoid: isVoid},
		}
	}
	x.schedules.Histories = map[[2]string]pending.History{{"orders", "x"}: {Events: append(events, others...)}}
}

func TestTheJobThatMattersDecidesTheFate(t *testing.T) {
	type runs = []dispatch.JobHistory
	duplicate := dispatch.JobHistory{State: "dropped", Why: "duplicate"}
	dead, later := runs{{State: "dead"}}, clock.ToMs(epoch).Add(time.Hour)
	for _, test := range []struct {
		runs       runs
		isVoid     bool
		events     []history.Event
		pending    pending.Record
		fate, text string
	}{
		{runs: runs{{State: "running"}, duplicate}, fate: "running", text: "queue a is running. The latest"},
		{runs: runs{{State: "dead"}, {State: "completed"}, duplicate, duplicate}, fate: "completed", text: "was completed."},
		{runs: runs{{State: "retrying"}, {State: "completed"}}, fate: "retrying", text: "waits for a retry"},
		{runs: runs{{State: "dead"}, {State: "completed"}}, fate: "completed", text: "An earlier one was delivered"},
		{runs: runs{{State: "ready"}}, events: eventsOf(history.Accepted, history.Expired), fate: "ready", text: "expired"},
		{runs: runs{{State: "ready"}}, pending: pending.Record{Due: later}, fate: "ready", text: "is scheduled"},
		{runs: runs{{State: "ready"}}, pending: pending.Record{Due: later, Every: time.Hour}, fate: "recurring", text: "worker"},
		{runs: dead, isVoid: true, events: eventsOf(history.CancelMissed), fate: "cancelled", text: "never run again"},
		{runs: dead, isVoid: true, fate: "cancelled", text: "cancelled or replaced"},
		{runs: dead, events: eventsOf(history.CancelMissed), fate: "dead", text: "!cancelled"},
		{
			runs: dead, fate: "cancelled", text: "queue a is dead",
			events: []history.Event{{Kind: history.Accepted}, {Kind: history.Cancelled, Flags: history.ByOperator}},
		},
	} {
		x := newNode(t, 0, false)
		x.setJobs(test.runs, test.isVoid, test.events...)
		if test.pending.Due != 0 {
			test.pending.Topic, test.pending.ID = "orders", "x"
			x.schedules.Add(test.pending)
		}
		h := x.history("id=x")
		wantTexts(t, h.Summary, test.text)
		if h.Topics[0].Fate != test.fate {
			t.Errorf("got %s: %s\nwant %s", h.Topics[0].Fate, h.Summary, test.fate)
		}
	}
}

func TestEveryPageOfAHistoryHasThePresentFate(t *testing.T) {
	x := newNode(t, 0, false)
	x.setJobs([]dispatch.JobHistory{{State: "dead"}}, true)
	older := x.schedules.Histories[[2]string{"orders", "x"}]
	x.schedules.Histories = map[[2]string]pending.History{
		{"orders", "x"}:     {Events: eventsOf(history.Expired), IsTruncated: true, Next: "more"},
		{"orders", "xmore"}: older,
	}
	page := x.history("topic=orders&id=x&cursor=" + x.history("id=x").Topics[0].NextCursor).Topics[0]
	if page.Fate != "expired" || len(page.Events) != 2 || page.NextCursor != "" || !page.Queues[0].Jobs[0].Cancelled {
		t.Errorf("the second page is %+v", page)
	}
	wantTexts(t, x.mustFail(request("GET", httpapi.HistoryPath+"?id=x&cursor=more", "")).Detail, "cursor requires topic")
}

func TestNotesFollowTheACLs(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	x.setJobs([]dispatch.JobHistory{{State: "retrying"}}, false)
	topic := grant(acl.OfTopic("orders"), acl.Read, acl.Write)
	for line, status := range map[string]int{
		`POST /v1/schedules/move {"topic":"orders","id":"x","in":"1h"}`: 409,
		`POST /v1/schedules/pause {"topic":"orders","id":"x"}`:          200,
		"GET /v1/schedules?id=x&explain=true":                           200,
	} {
		x.SetACLs(topic...)
		x.expect(x.as("alice", line), status, "The record was delivered.", "!queue a", "!chronos queue")
		x.SetACLs(append(grant(acl.OfGroup("a"), acl.Describe), topic...)...)
		x.expect(x.as("alice", line), status, "queue a waits for a retry. chronos queue retry --id")
	}
	x.expect(x.as("alice", "GET /v1/schedules?id=x"), 200, "!note")
	x.shares.Add("idle", queues.Description{Partitions: []queues.Partition{{Topic: "orders"}}}, "")
	x.SetACLs(append(grant(acl.OfGroup("idle"), acl.Describe), topic...)...)
	x.expect(x.as("alice", "GET "+idleJobs+"?id=x&explain=true"), 200, "The record was delivered.")
	x.SetACLs(grant(acl.OfGroup("idle"), acl.Describe)...)
	for _, path := range []string{"/v1/schedules", idleJobs} {
		x.expect(x.as("alice", "GET "+path+"?id=x&explain=true"), 200, "!note")
	}
}
