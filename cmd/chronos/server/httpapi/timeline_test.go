package httpapi_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/entry"
)

func TestTimelineAndFilters(t *testing.T) {
	x, now := newNode(t, 5, false), clock.ToMs(epoch)
	x.schedules.Add(pending.Record{
		Topic: "parcels", Position: entry.Position{Occurrence: 2}, Due: now + 1000, State: "pending",
		Every: time.Second, Count: 5,
	})
	x.schedules.Unreachable = []int32{2}
	for _, c := range []struct{ target, component, want string }{
		{"/timeline?buckets=3", "Timeline", `"before":0,"after":3,"estimated":false`},
		{
			fmt.Sprintf("/timeline?topic=orders&from=%d&step_ms=120000&buckets=2", now+60_001), "Timeline",
			`"series":[{"topic":"orders","total":4,"counts":[2,2]}],"unreachable":[2]`,
		},
		{"/timeline?from=-5&step_ms=31536000000&buckets=240", "Timeline", `"total":6`},
		{"/timeline?from=2099-01-01T00:00:00Z", "Timeline", `"before":6`},
		{"/matches?key=key-0", "Matches", `{"matched":3,"unreachable":[2]}`},
		{"?order=DUE", "Page", `{"schedules":[{"topic":"parcels"`},
		{
			"?recurring=true", "Page",
			fmt.Sprintf(`"next_runs_ms":[%d,%d,%d],"bytes":0}],"unreachable":[2]`, now+1000, now+2000, now+3000),
		},
	} {
		w := x.do(request("GET", "/v1/schedules"+c.target, ""))
		httpapi.CheckSchema(t, c.component, w.Body.Bytes())
		wantTexts(t, w.Body.String(), c.want)
	}
	for target, want := range map[string]string{
		"/timeline?buckets=241": "from 1 to 240", "/timeline?step_ms=0": "step_ms is", "/timeline?step_ms=1h": "step_ms is",
		"/timeline?from=9223372036854775807": "from is", "/timeline?from=soon": "from: ", "?order=key": "set it to due",
		"?recurring=false": "leave it out", "/matches?recurring=maybe": "leave it out",
	} {
		if p := x.mustFail(request("GET", "/v1/schedules"+target, "")); p.Status != 400 || !strings.Contains(p.Detail, want) {
			t.Errorf("%s: %+v", target, p)
		}
	}
	x.mustFail(request("POST", "/v1/schedules/cancel", `{"topic":"orders","recurring":null}`))
	var cancelled httpapi.BulkResponse
	x.mustSucceed("POST", "/v1/schedules/cancel", `{"topic":"orders","recurring":true}`, &cancelled)
	if len(x.due()) != 6 {
		t.Errorf("a cancellation of recurring records has reached others: %+v", cancelled)
	}
}

func TestTimelineShowsOnlyPermittedTopics(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	x.SetACLs(slices.Concat(grant(acl.OfTopic("parcels"), acl.Read), grant(acl.OfTopic("orders"), acl.Describe))...)
	x.expect(x.as("alice", "GET /v1/schedules/timeline"), 200, `"pending":3`)
	x.expect(x.as("alice", "GET /v1/schedules/matches"), 200, `"matched":0`)
	x.expect(x.as("alice", "GET /v1/schedules?order=due"), 200, "!orders")
	x.SetACLs(grant(acl.OfTopic("parcels"), acl.Read)...)
	x.expect(x.as("alice", "GET /v1/schedules/timeline"), 200, `"pending":0`)
}

func TestPreview(t *testing.T) {
	x, now := newNode(t, 0, false), clock.ToMs(epoch)
	day := clock.ToMs(epoch.Truncate(24 * time.Hour))
	for body, want := range map[string][]clock.UnixMs{
		`{"in":"1s"}`:                    {now + 1000},
		`{"cancel":"a"}`:                 {},
		`{"in":"1s","every":"2s"}`:       {now + 1000, now + 3000, now + 5000, now + 7000, now + 9000},
		`{"cron":"0 0 * * *","count":2}`: {day.Add(24 * time.Hour), day.Add(48 * time.Hour)},
		fmt.Sprintf(`{"in":"1s","every":"2s","until":%d}`, now+3000): {now + 1000, now + 3000},
	} {
		var got httpapi.Preview
		x.mustSucceed("POST", "/v1/schedules/preview", body, &got)
		if got.RunsMs == nil || !slices.Equal(got.RunsMs, want) {
			t.Errorf("%s: got %v, want %v", body, got.RunsMs, want)
		}
	}
	for body, want := range map[string]string{
		`{"cron":"61 * * * *"}`: "schedule.cron: ", `{"cron":"* * * * *","tz":"Mars/Base"}`: "schedule.tz: ",
		`{"in":"soon"}`: "schedule.in: ", `{"corn":"x"}`: `"cron"`, `{}`: "is empty", `[]`: "must be an object", `{`: "",
	} {
		p := x.mustFail(request("POST", "/v1/schedules/preview", body))
		if p.Status != 400 || !strings.Contains(p.Detail, want) {
			t.Errorf("%s: %+v", body, p)
		}
	}
}

func TestCommandsFailWhileAPartitionIsOffline(t *testing.T) {
	x := newNode(t, 5, false)
	x.schedules.Offline = []string{"orders-1"}
	for _, c := range [][2]string{
		{"/move", `{"topic":"orders","in":"2h"}`},
		{"/cancel", `{"topic":"orders","id":"a"}`},
		{"/cancel", `{"topic":"orders","id_prefix":"a"}`},
		{"/trigger", `{"topic":"orders","id":"unknown"}`},
	} {
		w := x.do(request("POST", "/v1/schedules"+c[0], c[1]))
		if w.Code != 503 || !strings.Contains(w.Body.String(), "partition orders-1 is offline") {
			t.Errorf("%s: %d %s", c, w.Code, w.Body)
		}
	}
}

func TestResponsesNameOfflinePartitions(t *testing.T) {
	x := newNode(t, 5, false)
	x.schedules.Offline = []string{"orders-1"}
	for _, c := range []struct{ method, target, body, component string }{
		{"GET", "", "", "Page"},
		{"GET", "?order=due", "", "Page"},
		{"GET", "/count", "", "Counts"},
		{"GET", "/histogram", "", "Histogram"},
		{"GET", "/timeline", "", "Timeline"},
		{"GET", "/matches", "", "Matches"},
	} {
		w := x.do(request(c.method, "/v1/schedules"+c.target, c.body))
		httpapi.CheckSchema(t, c.component, w.Body.Bytes())
		wantTexts(t, w.Body.String(), `"offline":["orders-1"]`)
	}
}
