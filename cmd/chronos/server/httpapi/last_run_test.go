package httpapi_test

import (
	"testing"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/history"
)

func TestTheLastRunFollowsTheACLsAndAdmitsGaps(t *testing.T) {
	const list = "GET /v1/schedules?topic=orders&id=x&last_run=true"
	x := newSecureNode(t, authz.Enforce)
	x.schedules.Add(pending.Record{Topic: "orders", ID: "x", Cron: "0 9 * * *", State: pending.StatePending})
	x.setHistory(eventsOf(history.Delivered, history.RunsMissed, history.Replaced, history.Accepted),
		dispatch.JobHistory{State: "completed"}, dispatch.JobHistory{State: "dead"})
	rights := append(grant(acl.OfTopic("orders"), acl.Read), grant(acl.OfGroup("a"), acl.Describe)...)
	x.SetACLs(rights...)
	x.expect(x.as("alice", list), 200, `"outcome":"completed"`, "!queue b")
	x.SetACLs(append(rights, grant(acl.OfGroup("b"), acl.Describe)...)...)
	x.expect(x.as("alice", list), 200, `"outcome":"dead"`, "queue b is dead")
	x.expect(x.as("alice", "GET /v1/schedules?topic=orders"), 200, "!last_run")

	x.shares.Histories.Gaps = []jobs.QueueGap{{Topic: "orders", Partition: -1}}
	x.expect(x.as("alice", list), 200, `"outcome":"unknown"`)
	x.shares.Histories.Gaps = nil
	x.schedules.Histories[[2]string{"orders", "x"}] = pending.History{Unavailable: []pending.UnavailablePartition{{}}}
	x.expect(x.as("alice", list), 200, `"outcome":"unknown"`)
}
