package httpapi_test

import (
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/history"
)

// setHistory gives the ID "x" of the topic "orders" its events, and offset 0 one job in each of the queues a, b, ….
func (x *node) setHistory(events []history.Event, runs ...dispatch.JobHistory) {
	x.schedules.Histories = map[[2]string]pending.History{{"orders", "x"}: {Events: events}}
	var all []jobs.QueueHistory
	for i, j := range runs {
		all = append(all, jobs.QueueHistory{Group: string(rune('a' + i)), Jobs: []dispatch.JobHistory{j}})
	}
	x.shares.Histories.Queues = map[jobs.Delivery][]jobs.QueueHistory{{Topic: "orders"}: all}
}

// history requests a history, and checks the response against openapi.yaml.
func (x *node) history(query string) (h httpapi.History) {
	x.t.Helper()
	target := httpapi.HistoryPath + "?" + query
	x.mustSucceed("GET", target, "", &h)
	httpapi.CheckSchema(x.t, "History", x.do(request("GET", target, "")).Body.Bytes())
	return h
}

func eventsOf(kinds ...history.Kind) (events []history.Event) {
	for _, kind := range kinds {
		events = append(events, history.Event{Kind: kind})
	}
	return events
}

func TestTheFateIsThatOfTheLatestRecord(t *testing.T) {
	type runs = []dispatch.JobHistory
	delivered := eventsOf(history.Accepted, history.Delivered)
	failure := []dispatch.FailedAttempt{{Attempt: 1, Cause: "worker_lost"}}
	for _, test := range []struct {
		events     []history.Event
		runs       runs
		fate, text string
	}{
		{delivered, nil, "delivered", "The record was delivered."},
		{delivered, runs{{State: "dropped", Why: "cancelled"}}, "cancelled", "queue a was cancelled before it was completed."},
		{delivered, runs{{State: "dropped", Why: "cancelled", CancelledAs: "ready"}}, "cancelled", "it waited in the backlog."},
		{delivered, runs{{State: "unknown", MayLackEvents: true}}, "delivered", "the queue had too many events)."},
		{delivered, runs{{State: "dropped", Why: "duplicate"}}, "delivered", "an earlier job with this ID was unfinished."},
		{delivered, runs{{State: "running", IsCancelled: true}}, "running", "cancelled and will not be retried."},
		{delivered, runs{{State: "dead", Why: "rejected", Failures: failure}}, "dead", "a worker rejected it."},
		{delivered, runs{{State: "completed"}, {State: "ready"}}, "delivered", "queue b waits for a worker."},
		{delivered, runs{{State: "unknown"}}, "delivered", "has an outcome that is not known."},
		{delivered, runs{{State: "completed", IsBeforeReset: true}}, "completed", "(before the queue was reset)."},
		{
			delivered,
			runs{{State: "ready"}, {State: "ready"}, {State: "ready"}, {State: "ready"}},
			"ready", "it is also in 1 other queue.",
		},
		{eventsOf(history.Accepted, history.Delivered, history.CancelMissed), nil, "delivered", "was delivered."},
		{eventsOf(history.Accepted, history.Cancelled, history.Accepted, history.Delivered), nil, "delivered", "delivered."},
		{eventsOf(history.Accepted, history.Delivered, history.Accepted), nil, "unknown", "its fate is not known."},
		{eventsOf(history.CancelMissed), nil, "unknown", "a record with this ID."},
		{eventsOf(history.Expired), nil, "expired", "before it could be delivered."},
		{
			eventsOf(history.Accepted, history.RunsMissed, history.Paused, history.Resumed, history.ExtraRun,
				history.Ended, history.Delivered),
			nil, "ended", "its last run was delivered; an earlier run was skipped.",
		},
		// The partition of an earlier record learns of its cancellation late.
		{append(delivered[:2:2], history.Event{Kind: history.Cancelled, Partition: 1}), nil, "delivered", "delivered."},
	} {
		x := newNode(t, 0, false)
		x.setHistory(test.events, test.runs...)
		h := x.history("id=x")
		if h.Topics[0].Fate != test.fate || !strings.HasSuffix(h.Summary, test.text) {
			t.Errorf("got %s: %s\nwant %s: … %s", h.Topics[0].Fate, h.Summary, test.fate, test.text)
		}
	}
}

func TestHistoryTakesAnyID(t *testing.T) {
	x := newNode(t, 0, false)
	for _, id := range []string{"..", `a/b 'c' "d" (e)#f?g=h&i+j%2F@k:`, " ", "\xff\x00", strings.Repeat("i", 255)} {
		x.schedules.Add(pending.Record{Topic: "orders", ID: id, Due: clock.ToMs(epoch).Add(time.Hour)})
		h := x.history("id=" + url.QueryEscape(id))
		got, err := httpapi.Octets{Text: h.ID, Base64: h.IDBase64}.Bytes("id")
		if err != nil || string(got) != id || len(h.Topics) != 1 || h.Topics[0].Fate != "scheduled" {
			t.Errorf("%q: got %+v, %v", id, h, err)
		}
	}
	if h := x.history("id_base64=%2FwA%3D"); len(h.Topics) != 1 {
		t.Errorf("id_base64 finds %+v", h)
	}
	for query, status := range map[string]int{
		"topic=orders": 400, "id=": 400, "id=a&id_base64=YQ==": 400, "id=" + strings.Repeat("i", 256): 400,
		"id=a&topic=nowhere": 404,
	} {
		if p := x.mustFail(request("GET", httpapi.HistoryPath+"?"+query, "")); p.Status != status {
			t.Errorf("%s: got %+v, want status %d", query, p, status)
		}
	}
}

func TestHistoryExplainsAnOverdueRecord(t *testing.T) {
	x := newNode(t, 1, false)
	x.clock.Advance(time.Hour)
	wantTexts(t, x.history("id=id-0").Summary, "has not been delivered yet")
	x.mustSucceed("POST", "/v1/topics/orders/pause", "", new(any))
	wantTexts(t, x.history("id=id-0").Summary, "the deliveries of its topic are paused")
}

func TestHistoryNamesItsPeriodAndItsGaps(t *testing.T) {
	x := newNode(t, 0, false)
	if h := x.history("id=x"); h.Incomplete || h.Searched.Topics != 2 || h.Searched.Since != "2026-11-17T17:00:00.000Z" {
		t.Errorf("an unknown ID has the history %+v", h)
	}
	x.setHistory(eventsOf(history.Accepted, history.Delivered))
	x.shares.Histories.Gaps = []jobs.QueueGap{{Topic: "orders", Partition: -1, Cause: "no coordinator"}}
	if h := x.history("id=x"); !h.Incomplete || h.Gaps[0].Partition != nil || h.Gaps[0].Cause != "no coordinator" {
		t.Errorf("without a coordinator, the history is %+v", h)
	}
	x.schedules.Histories[[2]string{"orders", "x"}] = pending.History{Unavailable: make([]pending.UnavailablePartition, 30)}
	if h := x.history("id=x"); len(h.Gaps) != 20 || h.OmittedGaps != 11 || !strings.Contains(h.Summary, "incomplete") {
		t.Errorf("without its partitions, the history is %+v", h)
	}
}

func TestHistoryFollowsTheACLs(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	job := func(reason string) dispatch.JobHistory {
		return dispatch.JobHistory{State: "retrying", Failures: []dispatch.FailedAttempt{{Cause: "released", Reason: reason}}}
	}
	dead := job("secret of b")
	dead.State, dead.DeadLetterTopic = "dead", "graveyard"
	x.setHistory(eventsOf(history.Accepted, history.Delivered), job("secret of a"), dead)
	var rules []acl.Rule
	for _, step := range []struct {
		grant []acl.Rule
		want  []string
	}{
		{grant(acl.OfTopic("orders"), acl.Describe), []string{"!orders", "!delivered", `"searched":{"topics":0}`}},
		{grant(acl.OfTopic("orders"), acl.Read), []string{`"fate":"delivered"`, `"queues":[]`, "!queue a"}},
		{grant(acl.OfGroup("a"), acl.Describe), []string{"secret of a", "!queue b", `!"b"`}},
		{grant(acl.OfGroup("b"), acl.Describe), []string{"queue b is dead", "reasons_hidden", "!secret of b", "!graveyard"}},
		{grant(acl.OfTopic("graveyard"), acl.Read), []string{"secret of b", "graveyard", "!reasons_hidden"}},
	} {
		rules = append(rules, step.grant...)
		x.SetACLs(rules...)
		x.expect(x.as("alice", "GET "+httpapi.HistoryPath+"?id=x"), 200, step.want...)
	}
	wantTexts(t, x.CloseAudit(), "resource=Topic:orders verdict=read", "!secret")
}

func TestHistoryExplainsItsEvents(t *testing.T) {
	const hour = clock.UnixMs(3_600_000)
	type events = []history.Event
	start := clock.ToMs(epoch.Truncate(time.Hour))
	accepted := history.Event{Kind: history.Accepted, Due: start, Expire: start + hour}
	skipped := history.Event{Kind: history.RunSkipped, Due: start, NewDue: start + 3*hour}
	cancelled := dispatch.JobHistory{State: "dropped", Why: "cancelled", At: 5}
	for _, test := range []struct {
		events events
		rule   pending.Record
		want   string
	}{
		{events: events{accepted, {Kind: history.Expired, Due: start}}, want: "deliveries were held up"},
		{events: events{accepted, {Kind: history.Expired, Due: start + 2*hour}}, want: "was after its expiry time"},
		{events{skipped}, pending.Record{Every: 3 * time.Hour}, "1 run was skipped"},
		{events{skipped}, pending.Record{Every: time.Hour, MaxLateness: time.Minute}, "That limit is 1m."},
		{events{skipped}, pending.Record{Cron: "*/20 * * * *"}, "9 runs were skipped"},
		{events{{Kind: history.Moved, Due: 1, NewDue: start}, skipped}, pending.Record{Every: time.Hour}, "One or more"},
		{events: events{skipped}, want: "One or more"},
		{events: events{{Kind: history.Delivered}, {Kind: history.CancelMissed, Time: 5}}, want: "the job in queue a."},
		{events: events{{Kind: history.Delivered}, {Kind: history.CancelMissed, Time: 6}}, want: "It applies to"},
	} {
		x := newNode(t, 0, false)
		x.setHistory(test.events, cancelled)
		if test.rule.Recurs() {
			test.rule.Topic, test.rule.ID, test.rule.Due = "orders", "x", start+9*hour
			x.schedules.Add(test.rule)
		}
		last := x.history("id=x").Topics[0].Events[len(test.events)-1]
		if !strings.Contains(last.Description, test.want) || (last.Type == "expired") != (last.ExpireMs == accepted.Expire) {
			t.Errorf("got %+v, want %q", last, test.want)
		}
	}
}
