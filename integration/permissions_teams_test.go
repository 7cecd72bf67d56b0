package integration

import (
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
	c.expect("admin", redrive+`{"topic":"foreign"}`, "200 OK")
	c.expectValues("foreign", "marker", "forged")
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
