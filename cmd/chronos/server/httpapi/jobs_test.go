package httpapi_test

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

const (
	idleJobs   = "/v1/shares/idle/jobs"
	idleLimits = "/v1/shares/idle/limits"
)

func TestJobResponses(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	const allLimits = `{"key_ordering":true,"rate_limit":"30/min","concurrency_limit":2,` +
		`"priorities":[{"topic":"a","weight":3},{"topic":"b","weight":1}]}`
	for _, test := range []struct{ line, component, want string }{
		{"GET " + idleJobs, "JobPage", `"key_base64":"/w=="`},
		{"GET " + idleJobs + "?state=Waiting,%20dead&limit=1", "JobPage", `"next_cursor":"4"`},
		{"GET " + idleJobs + "/orders/0/1", "Job", `"client_host":"/192.0.2.7"},"record_deleted":true`},
		{"GET " + idleJobs + "/orders/0/4?dead_letter=1.17", "Job", `"value_base64":"/w=="`},
		{"POST " + idleJobs + "/orders/0/0/retry", "JobChange", `"done":false,"state":"ready"`},
		{"DELETE " + idleJobs + "/orders/0/2", "JobChange", `"done":true,"state":"waiting"`},
		{"GET " + idleLimits, "ShareSettings", `"rate_limit":"0","concurrency_limit":0,"priorities":[]`},
		{"POST " + idleLimits + " " + allLimits, "ShareSettings", allLimits},
		{"POST /v1/shares/idle/pause", "ShareSettings", `"paused":true,"limits":` + allLimits},
		{"GET /v1/shares", "ShareList", `"paused":true,"limits":` + allLimits},
		{"GET /v1/shares/idle", "Share", `"paused":true,"limits":` + allLimits},
		{
			"POST " + idleLimits + ` {"rate_limit":2.5,"priorities":[],"key_ordering":false}`, "ShareSettings",
			`{"key_ordering":false,"rate_limit":"2.5","concurrency_limit":2,"priorities":[]}`,
		},
		{
			"POST " + idleLimits + ` {"key_fairness":true,"key_rate_limit":"100/10s","key_concurrency_limit":3,"rate_burst":false}`,
			"ShareSettings", `"key_fairness":true,"key_rate_limit":"100/10s","key_concurrency_limit":3,"rate_burst":false}`,
		},
		{
			"POST " + idleLimits + ` {"key_fairness":false,"key_rate_limit":0,"key_concurrency_limit":0,"rate_burst":true}`,
			"ShareSettings", `"concurrency_limit":2,"priorities":[]}`,
		},
		{"POST /v1/shares/idle/resume", "ShareSettings", `"paused":false`},
		{`POST /v1/shares/idle/redrive {"key":"secret-key"}`, "Redriven", "!matched"},
		{`POST /v1/shares/idle/redrive {"key":"secret-key","dry_run":true}`, "Redriven", `"matched":0`},
		{"GET /v1/schedules/jobs?topic=orders&id=invoice-7", "CancelledJobs", `{"dropped":1,"running":0,"queues":[{"group":`},
		{"GET /v1/schedules/jobs?topic=orders&id=invoice-7", "CancelledJobs", `"ready":0,"running":0,"retrying":1,`},
		{"GET /v1/schedules/ended?topic=orders&id=invoice-7", "Ended", `{}`},
		{"POST " + idleLimits + ` {"unique":true}`, "ShareSettings", `"unique":true`},
		{`POST /v1/schedules/cancel {"topic":"orders","id":"invoice-7"}`, "Many", `"jobs":{"dropped":1,`},
		{`POST /v1/schedules/cancel {"topic":"orders","id":"invoice-7","key":"k"}`, "Many", "!jobs"},
		{`POST /v1/schedules/cancel {"topic":"orders","id":"id-1"}`, "Many", "!jobs"},
		{`POST /v1/schedules/move {"topic":"orders","id":"invoice-7","in":"0s"}`, "Many", "!jobs"},
	} {
		httpapi.CheckSchema(t, test.component, x.expect(x.as("admin", test.line), 200, test.want).Body.Bytes())
	}
	x.shares.Fail(1, queues.ErrUnavailable)
	x.expect(x.as("admin", `POST /v1/schedules/cancel {"topic":"orders","id":"id-2"}`), 503, `"done":1`,
		"the cancellation is stored", `!"jobs"`)
	x.shares.Fail(1, queues.ErrUnavailable)
	x.expect(x.as("admin", "GET /v1/schedules/jobs?topic=orders&id=invoice-7"), 503, "!dropped")
	wantTexts(t, x.CloseAudit(), "job dropped group=idle topic=orders partition=0 offset=2 state=waiting",
		"chronos.share.rate.limit=30/min", "share group paused", "dropped_jobs=1", "filtered=true", "!secret-key",
		"!invoice-7")
}

func TestInvalidJobRequests(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	before := x.state()
	for line, kind := range map[string]string{
		"GET /v1/shares/nobody/jobs":                               "unknown-group",
		"POST /v1/shares/nobody/pause":                             "unknown-group",
		"GET " + idleJobs + "?state=":                              "invalid",
		"GET " + idleJobs + "?state=ready,":                        "invalid",
		"GET " + idleJobs + "?state=done":                          "invalid",
		"GET " + idleJobs + "?key=":                                "invalid",
		"GET " + idleJobs + "?key_base64=?":                        "invalid",
		"GET " + idleJobs + "?topic=":                              "invalid",
		"GET " + idleJobs + "?partition=0":                         "invalid",
		"GET " + idleJobs + "?topic=orders&offset=1":               "invalid",
		"GET " + idleJobs + "?topic=orders&partition=0&offset=-1":  "invalid",
		"GET " + idleJobs + "?limit=1001":                          "invalid",
		"GET " + idleJobs + "?order=newest":                        "invalid",
		"GET " + idleJobs + "?cursor=x":                            "invalid",
		"GET " + idleJobs + "/orders/0/9":                          "unknown-job",
		"DELETE " + idleJobs + "/orders/0/1":                       "job-state",
		"DELETE " + idleJobs + "/orders/-1/2":                      "invalid",
		"DELETE " + idleJobs + "/orders/0/two":                     "invalid",
		"DELETE " + idleJobs + "/orders/0/4?dead_letter=17":        "invalid",
		"DELETE " + idleJobs + "/orders/0/4?dead_letter=":          "invalid",
		"POST " + idleJobs + "/orders/0/2/retry {}":                "invalid",
		"GET /v1/schedules/jobs?topic=orders":                      "invalid",
		"GET /v1/schedules/jobs?id=a":                              "invalid",
		"POST /v1/shares/nobody/limits " + `{"key_ordering":true}`: "unknown-group",
	} {
		x.expect(x.as("admin", line), x.mustFail(x.as("admin", line)).Status, ":"+kind+`"`)
	}
	for body, want := range map[string]string{
		`{}`:                       "at least one",
		`null`:                     "is null",
		`{"rate_limit":null}`:      "is null",
		`{"priorities":null}`:      "at least one",
		`{"rate_limit":""}`:        "100/s",
		`{"rate_limit":true}`:      "100/s",
		`{"rate_limit":"5/week"}`:  "100/s",
		`{"rate_limit":-1}`:        "from 1/d",
		`{"concurrency_limit":-1}`: "at least 0",
		`{"paused":true}`:          "unknown field",

		`{"rate_limit":1,"rate_limit":2}`:                                  "twice",
		`{"key_ordering":true,"priorities":[{}]}`:                          "priorities[0].topic",
		`{"priorities":[{"topic":"a,b"}]}`:                                 "priorities[0].topic",
		`{"priorities":[{"topic":"a","weight":0}]}`:                        "from 1 to 1000",
		`{"key_ordering":true,"priorities":[{"topic":"a"},{"topic":"a"}]}`: "only once",
		`{"priorities":[{"topic":"a","weight":2},{"topic":"b"}]}`:          "every topic",
	} {
		x.expect(x.as("admin", "POST "+idleLimits+" "+body), 400, want)
	}
	if after := x.state(); after != before || strings.Contains(x.CloseAudit(), "share group limits") {
		t.Errorf("a refused request has changed\n%s\nto\n%s", before, after)
	}
}

func TestJobsHideWhatTheCallerMayNotSee(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	x.expect(x.as("admin", "POST "+idleLimits+` {"priorities":[{"topic":"secret"}]}`), 200)
	x.expect(x.as("admin", "POST /v1/shares/idle/pause"), 200)
	group := grant(acl.OfGroup("idle"), acl.Describe)
	x.SetACLs(group...)
	x.expect(x.as("alice", "GET "+idleJobs), 200, `{"jobs":[]}`)
	for _, path := range []string{"/v1/shares", "/v1/shares/idle"} {
		x.expect(x.as("alice", "GET "+path), 200, `"paused":true`, "!secret")
	}
	x.SetACLs(append(group, grant(acl.OfTopic("orders"), acl.Read)...)...)
	x.expect(x.as("alice", "GET "+idleJobs), 200, `"owner":{"member_id":"m-1"}`)
}

func TestACancellationNamesOnlyTheGroupsThatTheCallerMayDescribe(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	const line = "GET /v1/schedules/jobs?topic=orders&id=invoice-7"
	x.expect(x.as("admin", line), 200, `"dropped":1`, `"group":"idle"`)
	x.SetACLs(grant(acl.OfTopic("orders"), acl.Read)...)
	x.expect(x.as("alice", line), 200, `"dropped":1`, "!idle")
}
