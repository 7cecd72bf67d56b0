package integration

import (
	"fmt"

	"github.com/chronosdb/chronosdb/groups/deadletter"
)

// testForeignRedrive checks that an administrator does not send a forged dead letter by accident.
func (c aclCluster) testForeignRedrive() {
	const redrive = "POST /v1/shares/ours/redrive "
	c.createTopic("ours", 1)
	c.createTopic("foreign", 1)
	c.createTopic("dlq.ours", 1, "errors.deadletterqueue.group.enable=true")
	c.createQueue("ours")
	c.must(c.produce(c.admin, "dlq.ours", 0, "forged", deadletter.HeaderGroup+"=ours",
		deadletter.HeaderTopic+"=foreign", deadletter.HeaderPartition+"=0", deadletter.HeaderOffset+"=0"))
	c.expect("admin", redrive+`{"dry_run":true}`, `"targets":["ours"]`)
	c.expect("admin", redrive+"{}", "409 Conflict", "--topic foreign")
	c.expect("admin", "POST /v1/shares/ours/jobs/foreign/0/0/retry", "409 Conflict", "--topic foreign")
	c.must(c.produce(c.admin, "foreign", 0, "marker"))
	c.must(c.check(c.Brokers[0], "admin", redrive+`{"topic":"foreign"}`, `"warning":"The group does not read`))
	c.expect("admin", redrive+`{"topic":"foreign"}`, "200 OK")
	c.expectValues("foreign", "marker", "forged")
}

// testRetryOfADeadJob checks that a team can retry its own dead jobs, and learns which permission it lacks.
func (c aclCluster) testRetryOfADeadJob() {
	const byID = `POST /v1/shares/retried/jobs/retry {"id":"b"}`
	c.createTopic("retried", 1)
	c.createTopic("dlq.retried", 1, "errors.deadletterqueue.group.enable=true")
	c.createQueue("retried")
	for offset, id := range []string{"a", "b"} {
		c.must(c.produce(c.admin, "dlq.retried", 0, id, deadletter.HeaderGroup+"=retried", "chronos-job-name="+id,
			deadletter.HeaderTopic+"=retried", deadletter.HeaderPartition+"=0",
			fmt.Sprint(deadletter.HeaderOffset, "=", offset)))
	}
	c.createUser("retrier", "Read group retried", "Read topic retried")
	c.expect("retrier", byID, "403 Forbidden", "needs Read on the group's dead-letter topic")
	c.expect("retrier", `POST /v1/shares/retried/jobs/retry {"id":"none"}`, "200 OK", `"matched":0`)
	c.setPermission("retrier", "Read topic dlq.retried", true)
	c.expect("retrier", byID, "403 Forbidden", `needs Write on topic \"retried\"`)
	c.setPermission("retrier", "Write topic retried", true)
	c.must(c.check(c.Brokers[0], "retrier", "POST /v1/shares/retried/jobs/retried/0/0/retry?dead_letter=0.0",
		"200 OK", `"done":true`))
	c.must(c.check(c.Brokers[1], "retrier", byID, "200 OK", `"redriven":1`))
	c.expectValues("retried", "a", "b")
}

func (c aclCluster) testOwnPassword() {
	const change = `POST /v1/password {"password":"another long password"}`
	c.createUser("changer")
	c.expect("", change, "401 Unauthorized")
	c.expect("admin", change, "409 Conflict", "--admin-password-file")
	c.expect("changer", `POST /v1/password {"password":"x","user":"admin"}`, "400 Bad Request")
	c.must(c.check(c.Brokers[1], "changer", change, "200 OK", `"user":"changer"`))
	c.await("changer", "GET /v1/session", "401 Unauthorized")
	client := newClient(c.t, c.Brokers[0].Addr(), c.security.Login("changer", "another long password")...)
	c.must(client.Ping(testContext(c.t)))
}
