package httpapi_test

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpauth"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/replication/pending"
)

func TestReadsAreAuditedWithTheirTopics(t *testing.T) {
	for line, want := range map[string]string{
		"GET /v1/schedules":                             "Topic:orders Topic:parcels",
		"GET /v1/schedules?topic=orders&key=key-1":      "Topic:orders",
		"GET /v1/schedules/orders/0/3.0.0":              "Topic:orders",
		"GET /v1/shares/idle/jobs/orders/0/2":           "Topic:orders",
		"GET /v1/shares/idle/jobs?topic=orders":         "Topic:dlq.mails Topic:orders",
		"GET /v1/backup/cuts/c1/batches" + batchesQuery: "Cluster:kafka-cluster",
		"GET /v1/schedules/count":                       "",
	} {
		x := newSecureNode(t, authz.Enforce)
		x.schedules.Add(pending.Record{Topic: "parcels", State: "pending"})
		x.do(x.as("alice", line)) // She has no ACLs.
		x.expect(x.as("admin", line), 200)
		var resources []string
		for text := range strings.Lines(x.CloseAudit()) {
			if before, _, isRead := strings.Cut(text, " verdict=read"); isRead {
				wantTexts(t, text, "principal=User:admin", "api=GET /v1/", "!key-1")
				_, resource, _ := strings.Cut(before, "resource=")
				resources = append(resources, resource)
			}
		}
		if got := strings.Join(resources, " "); got != want {
			t.Errorf("%s: the reads of %q were audited, want %q", line, got, want)
		}
	}
}

func TestTheConsoleNeverGetsStatus401(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	r := x.as("", "GET /v1/clock")
	r.Header.Set(httpauth.AuthorizationHeader, "none")
	httpapi.CheckSchema(t, "Problem", x.expect(r, 403, "problem:unauthenticated").Body.Bytes())
}
