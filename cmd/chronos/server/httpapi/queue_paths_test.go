package httpapi_test

import (
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
)

func TestQueuesAreAnotherNameOfShares(t *testing.T) {
	x, _ := newWorkersNode(t, authz.Enforce, apitest.NoQuota)
	for _, user := range []string{"admin", "alice", ""} {
		for _, rest := range []string{"", "/idle", "/idle/limits", "/%2F", "/records"} {
			want := x.do(x.as(user, "GET /v1/shares"+rest))
			x.expect(x.as(user, "GET /v1/queues"+rest), want.Code, want.Body.String())
		}
	}
	x.expect(x.as("admin", "POST /v1/queues/idle/receive"), 200, "receipt")
	x.expect(x.as("alice", "POST /v1/queues/idle/receive"), 403)
}
