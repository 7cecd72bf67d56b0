package httpapi_test

import (
	"encoding/json"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/overview"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

func newOverviews() *apitest.Overviews {
	return &apitest.Overviews{
		Now: clock.ToMs(epoch), SystemTime: epoch, Unreachable: []int32{3},
		Topics: []overview.Topic{{Topic: "orders", Pending: 3, NextDueMs: 5}, {Topic: "parcels", Pending: 1}},
		Reports: []overview.Report{{
			Node: 1, Version: "1.2.3", StartedMs: 1, Disk: &overview.Disk{},
			Conditions:   []overview.Condition{{Name: "clock", Broker: new(int32(1)), Level: condition.Failing}},
			Limits:       []overview.Limit{{Name: "Disk space", Broker: new(int32(1)), Limit: 9, Unit: "bytes"}},
			Certificates: []overview.Certificate{{}},
		}},
	}
}

func TestOverviewObeysACLs(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	const line = "GET /v1/overview"
	httpapi.CheckSchema(t, "Overview", x.expect(x.as("admin", line), 200, `"pending":4,`, "degraded").Body.Bytes())
	httpapi.CheckSchema(t, "BrokerList", x.expect(x.as("admin", "GET /v1/brokers"), 200, "1.2.3").Body.Bytes())
	x.expect(x.as("alice", line), 200, `"pending":0,"topics_with_pending":0,"topics":[]`, "!health")

	x.SetACLs(apitest.Allow("*", acl.Describe, acl.OfTopic("parcels")))
	for _, user := range []string{"", "alice"} {
		x.expect(x.as(user, line), 200, `"pending":1,"topics_with_pending":1`, "!orders", "!health", "!traffic", "!limits")
	}
	x.SetACLs(apitest.Allow("*", acl.Describe, acl.OfCluster()))
	for _, user := range []string{"", "alice"} {
		x.expect(x.as(user, line), 200, `"pending":0,`, "!orders", "!parcels", "health", "traffic", "Disk space")
	}
	wantTexts(t, x.CloseAudit(), "!denied") // A page that polls must not fill the audit log.
}

func TestSharePages(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	var got []string
	for next := ""; len(got) == 0 || next != ""; {
		var page httpapi.ShareList
		body := x.expect(x.as("admin", "GET /v1/shares?limit=1"+next), 200, "!jobs").Body.Bytes()
		if err := json.Unmarshal(body, &page); err != nil || len(page.Groups) != 1 || len(got) > 3 {
			t.Fatalf("%s: %v", body, err)
		}
		if got, next = append(got, page.Groups[0].State), ""; page.NextCursor != "" {
			next = "&cursor=" + page.NextCursor
		}
	}
	if !slices.Equal(got, []string{"Empty", "Empty", "Stable"}) {
		t.Errorf("the pages have %v", got)
	}
	x.expect(x.as("admin", "GET /v1/shares?search=AIL&limit=1"), 200, "mailers", "!idle", "!next_cursor")
	x.expect(x.as("admin", "GET /v1/shares?search=none"), 200, `{"groups":[]}`)
	x.expect(x.as("admin", "GET /v1/shares?search=&counts=false"), 200, "mailers", "idle", "!jobs")
	for query, want := range map[string]string{
		"limit=0": "want 1 to 1000", "limit=x": "whole number", "counts=yes": "true or false", "cursor=*": "next_cursor",
	} {
		x.expect(x.as("admin", "GET /v1/shares?"+query), 400, want)
	}
	x.shares.Fail(1, errFailed)
	x.expect(x.as("admin", "GET /v1/shares?counts=true"), 200, `"unreachable":[2,3]`) // The overview lacks 3.

	x.SetACLs(grant(acl.OfGroup("idle"), acl.Describe)...) // A cursor must not name a hidden group.
	x.expect(x.as("alice", "GET /v1/shares?limit=1"), 200, "idle", "!next_cursor")
}

func TestJobCountsObeyACLs(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	const list = "GET /v1/shares?counts=true&search="
	const jobs = `"jobs":{"ready":46,"running":4,"retrying":2,"blocked":0,"dead":1,"partial":true}`
	w := x.expect(x.as("admin", list), 200, jobs+`,"members":1,"topics":["mails"]`, `"members":0,"topics":[]`)
	httpapi.CheckSchema(t, "ShareList", w.Body.Bytes())
	x.expect(x.as("admin", "GET /v1/shares/mailers"), 200, jobs, `"members":[{`)
	x.expect(x.as("admin", "GET /v1/shares"), 200, "!jobs", "!members")

	x.SetACLs(grant(acl.OfCluster(), acl.Describe)...)
	x.expect(x.as("alice", list), 200, "mailers", "!jobs", "!members")
	x.SetACLs(allBut(apitest.Allow("alice", acl.Describe, acl.OfTopic("mails")))...)
	x.expect(x.as("alice", list+"mailers"), 200, "mailers", "!jobs", "!members")
	x.expect(x.as("alice", list+"idle"), 200, `{"ready":0,`, `"dead":8`, "!mails")
	x.SetACLs(allBut(apitest.Allow("alice", acl.Read, acl.OfTopic("dlq.mails")))...)
	for _, line := range []string{list + "idle", "GET /v1/shares/idle"} {
		x.expect(x.as("alice", line), 200, `"jobs":{"ready":60,"running":0,"retrying":0,"blocked":0}`)
	}
}
