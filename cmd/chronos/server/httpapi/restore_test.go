package httpapi_test

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/pending"
)

func TestRestoreRoutes(t *testing.T) {
	x := newNode(t, 0, false)
	x.schedules.Add(pending.Record{Topic: "orders", Due: 1_700_000_000_000})
	x.schedules.Hold(metadata.Restore{Backup: "b", TakenAt: 1})
	const finish = "/v1/restore/finish"
	for _, c := range []struct{ method, target, body, component, want string }{
		{"POST", finish, `{}`, "Problem", `set it to \"deliver\" or \"skip\"`},
		{"POST", finish, `{"overdue":"skip","as_of":null}`, "Problem", "as_of is null"},
		{"POST", finish, `{"overdue":"skip","as_of":"2999-01-01T00:00:00Z"}`, "Problem", "after the server's time"},
		{"POST", finish, `{"overdue":"deliver","as_of":1700000000000}`, "Problem", "as_of limits a skip"},
		{"GET", "/v1/restore?as_of=soon", "", "Problem", "as_of: "},
		{"GET", "/v1/restore?as_of=1699999999999", "", "Restore", `"overdue":{"one_off":0,"recurring":0},"topics":[]`},
		{"GET", "/v1/restore", "", "Restore", `"topics":[{"topic":"orders","one_off":1,"recurring":0}]`},
		{"GET", "/v1/session", "", "Session", `"unfinished_restore":true`},
		{"POST", finish, `{"overdue":"skip"}`, "RestoreFinished", `"was_held":true,"backup":"b","skipped":{"one_off":1`},
		{"POST", finish, `{"overdue":"skip"}`, "RestoreFinished", `{"was_held":false,"skipped":{"one_off":0`},
		{"GET", "/v1/restore", "", "Restore", `{"held":false}`},
	} {
		body := x.do(request(c.method, c.target, c.body)).Body
		httpapi.CheckSchema(t, c.component, body.Bytes())
		if !strings.Contains(body.String(), c.want) {
			t.Errorf("%s %s %s responds with %s, want %s", c.method, c.target, c.body, body, c.want)
		}
	}
}
