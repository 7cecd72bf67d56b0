package httpapi_test

import (
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/overview"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

func TestShareDetailsObeyACLs(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	overviews := newOverviews()
	overviews.Topics = append(overviews.Topics, overview.Topic{Topic: "mails", Pending: 418})
	x.backends.Overviews = overviews
	x.api.Open(x.backends)
	const line, list = "GET /v1/shares/idle?details=true", "GET /v1/shares?counts=true&search=idle"
	w := x.expect(x.as("admin", line), 200, `"scheduled":418}`, `"scheduled":418,"retry":{"attempts":5,`,
		`"history":{"step_ms":5000,`, `"ready":7,`, `"unreachable":[3]`)
	httpapi.CheckSchema(t, "Share", w.Body.Bytes())
	x.expect(x.as("admin", list), 200, `"scheduled":418}`, `"unreachable":[3]`)
	x.expect(x.as("admin", "GET /v1/shares/idle"), 200, "!scheduled", "!sources", "!history")
	x.expect(x.as("admin", "GET /v1/shares/idle?details=yes"), 400, "true or false")

	for _, resource := range []acl.Resource{acl.OfGroup("idle"), acl.OfTopic("mails")} {
		x.SetACLs(allBut(apitest.Allow("alice", acl.DescribeConfigs, resource))...)
		x.expect(x.as("alice", line), 200, `"scheduled":418`, "history", "!attempts")
	}
	x.SetACLs(allBut(apitest.Allow("alice", acl.Describe, acl.OfTopic("mails")))...)
	for _, line := range []string{line, list} {
		x.expect(x.as("alice", line), 200, "!scheduled", "!sources", "!history")
	}
}
