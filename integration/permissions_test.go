package integration

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// TestPermissionsAcrossBrokers checks that the server does nothing for a user that the user may not
// do directly. Each HTTP request goes to all three brokers, so most of them need another broker.
func TestPermissionsAcrossBrokers(t *testing.T) {
	harness.Parallel(t)
	c := startACLCluster(t)
	for _, test := range []struct {
		name string
		run  func(aclCluster)
	}{
		{"lists", aclCluster.testLists},
		{"cancel", aclCluster.testCancel},
		{"former author", aclCluster.testFormerAuthor},
		{"reset", aclCluster.testReset},
		{"forged dead letter", aclCluster.testForgedDeadLetter},
		{"foreign redrive", aclCluster.testForeignRedrive},
		{"retry of a dead job", aclCluster.testRetryOfADeadJob},
		{"own password", aclCluster.testOwnPassword},
		{"dead jobs", aclCluster.testDeadJobs},
		{"queues", aclCluster.testQueues},
		{"control headers", aclCluster.testControlHeaders},
		{"produce", aclCluster.testProduce},
		{"topics, groups and users", aclCluster.testHTTPAdmin},
		{"recovery", aclCluster.testRecovery}, // last, because it destroys two brokers
	} {
		t.Run(test.name, func(t *testing.T) { test.run(aclCluster{c.Cluster, t, c.admin, c.security}) })
	}
}

func (c aclCluster) testLists() {
	for _, topic := range []string{"a-hidden", "listed", "z-hidden"} {
		c.createTopic(topic, 3)
		for partition := range int32(3) {
			c.must(c.produce(c.admin, topic, partition, "v", headerDelay+"=1h"))
		}
	}
	c.await("admin", "GET /v1/schedules/count", `{"pending":9,`)
	c.createUser("lister")
	c.expect("", "GET /v1/schedules/count", "401 Unauthorized")
	c.expect("lister", "GET /v1/schedules", `{"schedules":[]}`)
	c.expect("lister", "GET /v1/schedules/count", `{"pending":0,"partitions":[]}`)
	c.expect("lister", "GET /v1/schedules/histogram", `"pending":0,"estimated":0,"buckets"`)

	c.setPermission("lister", "Read topic listed", true)
	c.await("lister", "GET /v1/schedules/count", `{"pending":3,`)
	c.await("lister", "GET /v1/schedules/histogram", `"pending":3,"estimated":0,"buckets"`)
	// A cursor into a hidden topic must not open that topic.
	foreign := c.page(c.Brokers[0], "admin", "limit=1").NextCursor
	for _, s := range c.Brokers {
		found := 0
		for cursor := foreign; cursor != ""; {
			page := c.page(s, "lister", "limit=1&cursor="+cursor)
			cursor, found = page.NextCursor, found+len(page.Schedules)
			decoded, err := base64.RawURLEncoding.DecodeString(cursor)
			if text := fmt.Sprintf("%v %q", page.Schedules, decoded); err != nil || strings.Contains(text, "hidden") {
				c.t.Fatalf("the page or its cursor names a hidden topic: %s, %v", text, err)
			}
		}
		if found != 3 {
			c.t.Errorf("the pages have %d records, want 3", found)
		}
	}
}

func (c aclCluster) page(s *harness.Server, user, query string) (page httpapi.Page) {
	c.t.Helper()
	c.must(json.Unmarshal([]byte(strings.TrimPrefix(c.send(s, user, "GET /v1/schedules?"+query), "200 OK")), &page))
	return page
}

func (c aclCluster) testCancel() {
	c.createTopic("reminders", 3)
	c.createTopic("others", 3)
	c.must(harness.Eventually(testenv.Patience, func() error {
		p := c.describeTopic("reminders").Partitions
		if p[0].Leader != p[0].Replicas[0] || p[1].Leader != p[1].Replicas[0] || p[0].Leader == p[1].Leader {
			return fmt.Errorf("want different preferred leaders: %+v", p)
		}
		return nil
	}))
	for i := range 4 {
		c.must(c.produce(c.admin, "reminders", 0, "v", headerDelay+"=1h", fmt.Sprint("chronos-schedule-id=id-", i)))
	}
	c.createUser("outsider", "Write topic others", "Read topic reminders")
	c.createUser("writer", "Write topic reminders")
	const cancel, count = "chronos-schedule-cancel=id-3", "GET /v1/schedules/count?topic=reminders"
	outsider := c.client("outsider")
	c.must(c.produce(outsider, "others", 1, "", cancel))
	if err := c.produce(outsider, "reminders", 1, "", cancel); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		c.t.Errorf("a cancellation without Write returned %v", err)
	}
	record := pathOf(c.page(c.Brokers[0], "admin", "topic=reminders&id=id-3").Schedules[0])
	for user, missing := range map[string]string{"outsider": "needs Write", "writer": "needs Read"} {
		c.expect(user, "DELETE "+record, "403 Forbidden", missing)
		c.expect(user, `POST /v1/schedules/cancel {"topic":"reminders"}`, "403 Forbidden", missing)
	}
	c.await("admin", count, `{"pending":4,`)

	// Write suffices to cancel another user's record by header, also from another partition.
	c.must(c.produce(c.client("writer"), "reminders", 1, "", cancel))
	c.await("admin", count, `{"pending":3,`)
	c.setPermission("writer", "Read topic reminders", true)
	for i, s := range c.Brokers {
		c.must(c.check(s, "writer", fmt.Sprintf(`POST /v1/schedules/cancel {"topic":"reminders","id":"id-%d"}`, i), "200 OK"))
	}
	c.await("admin", count, `{"pending":0,`)
}

func (c aclCluster) testFormerAuthor() {
	for name, dismiss := range map[string]func(){
		"revoked": func() { c.setPermission("revoked", "Write topic revoked", false) },
		"deleted": func() { c.deleteUser("deleted") },
	} {
		c.createTopic(name, 1)
		c.createUser(name, "Write topic "+name)
		c.expect("admin", "POST /v1/topics/"+name+"/pause", "200 OK")
		author := c.client(name)
		c.must(c.produce(author, name, 0, "once", headerDelay+"=1ms"))
		c.must(c.produce(author, name, 0, "again", "chronos-schedule-every=100ms", "chronos-schedule-count=3"))
		author.Close()
		dismiss()
		c.await("admin", "GET /v1/schedules/count?topic="+name, `{"pending":2,`)
		c.expect("admin", "POST /v1/topics/"+name+"/resume", "200 OK")
		c.expectValues(name, "once", "again", "again", "again")
	}
}

func (c aclCluster) testReset() {
	const reset = `POST /v1/shares/resets/reset {"to":"latest"`
	for _, topic := range []string{"mine", "theirs"} {
		c.createTopic(topic, 1)
		c.expect("admin", reset+`,"topic":"`+topic+`"}`, "200 OK")
		c.must(c.produce(c.admin, topic, 0, "job"))
	}
	c.createUser("resetter", "Read group resets", "Read topic mine")
	c.expect("resetter", reset+`,"topic":"theirs"}`, "403 Forbidden")
	c.expect("resetter", reset+`,"topic":"missing"}`, "403 Forbidden")
	c.expect("resetter", reset+`}`, "403 Forbidden", "name a topic")
	c.await("admin", "GET /v1/shares/resets", `"lag":2,"members"`)
	c.expect("resetter", reset+`,"topic":"mine"}`, "200 OK")
	c.await("admin", "GET /v1/shares/resets", `"lag":1,"members"`)
}

func (c aclCluster) testForgedDeadLetter() {
	c.createTopic("jobs", 1)
	c.createTopic("payments", 1)
	c.createTopic("dlq.jobs", 1, "errors.deadletterqueue.group.enable=true")
	c.createQueue("jobs")
	c.expect("admin", `POST /v1/shares/jobs/reset {"to":"latest","topic":"payments"}`, "200 OK")
	c.must(c.produce(c.admin, "payments", 0, "paid"))
	c.createUser("forger", "Read group jobs", "Write topic jobs", "Write topic dlq.jobs")
	forger := c.client("forger")
	forge := func(topic, value string, headers ...string) {
		c.must(c.produce(forger, "dlq.jobs", 0, value, append(headers, deadletter.HeaderGroup+"=jobs",
			deadletter.HeaderTopic+"="+topic, deadletter.HeaderPartition+"=0", deadletter.HeaderOffset+"=0")...))
	}
	forge("jobs", "before")
	forge("payments", "forged")
	forge("payments", "", deadletter.HeaderOmitted+"=yes",
		deadletter.HeaderTopicID+"="+deadletter.TopicID(c.describeTopic("payments").TopicID))
	forge("jobs", "after")
	forge("missing", "probe")

	// The markers show that each record is redriven only after the grant that it needs.
	for _, step := range []struct{ refusal, left, grant string }{
		{"Read on the group's dead-letter topic", "4", "Read topic dlq.jobs"},
		{`offset 1 of dlq.jobs-0 needs Write on topic \"payments\"`, "3", "Write topic payments"},
		{`offset 2 of dlq.jobs-0 needs Read on topic \"payments\"`, "2", "Read topic payments"},
		{`offset 4 of dlq.jobs-0 needs Write on topic \"missing\"`, "0", "Write topic missing"},
	} {
		c.expect("forger", "POST /v1/shares/jobs/redrive {}", "403 Forbidden", step.refusal)
		c.expect("admin", `POST /v1/shares/jobs/redrive {"dry_run":true}`, `"left":`+step.left,
			`"unreachable":1`)
		c.must(c.produce(c.admin, "payments", 0, "marker"), c.produce(c.admin, "jobs", 0, "marker"))
		c.setPermission("forger", step.grant, true)
	}
	c.expect("forger", "POST /v1/shares/jobs/redrive {}", "200 OK", `"left":0`)
	c.expectValues("payments", "paid", "marker", "marker", "forged", "marker", "paid", "marker")
	c.expectValues("jobs", "marker", "before", "marker", "marker", "after", "marker")
}

// testDeadJobs checks that a dead letter shows and sends its original only to those who may.
func (c aclCluster) testDeadJobs() {
	const jobs, job = "GET /v1/shares/dead/jobs", "/v1/shares/dead/jobs/salaries/0/0"
	c.createTopic("dead", 1)
	c.createTopic("salaries", 1)
	c.createTopic("dlq.dead", 1, "errors.deadletterqueue.group.enable=true")
	c.createQueue("dead")
	c.must(c.admin.ProduceSync(testContext(c.t), &kgo.Record{Topic: "salaries", Key: []byte("secret")}).FirstErr())
	c.must(c.produce(c.admin, "dlq.dead", 0, "", deadletter.HeaderGroup+"=dead", deadletter.HeaderTopic+"=salaries",
		deadletter.HeaderPartition+"=0", deadletter.HeaderOffset+"=0", deadletter.HeaderOmitted+"=yes",
		deadletter.HeaderTopicID+"="+deadletter.TopicID(c.describeTopic("salaries").TopicID)))
	c.await("admin", jobs, `"state_name":"dead","key":"secret"`)
	c.createUser("clerk", "Read group dead")
	c.expect("clerk", jobs, `{"jobs":[],"dead_letters_hidden":true}`)
	c.setPermission("clerk", "Read topic dlq.dead", true)
	c.await("clerk", jobs, `"state_name":"dead","attempts"`)
	c.expect("clerk", jobs+"?key=secret", `{"jobs":[]}`)
	c.expect("clerk", "GET "+job, "403 Forbidden")
	c.expect("clerk", `POST /v1/shares/dead/redrive {"key":"guess"}`, "403 Forbidden", "needs Read on topic")
	c.expect("clerk", `POST /v1/shares/dead/redrive {"topic":"dead"}`, "200 OK", `"sent":0`)
	c.setPermission("clerk", "Read topic salaries", true)
	c.await("clerk", "GET "+job, `"key":"secret"`)
	c.expect("clerk", "POST "+job+"/retry", "403 Forbidden", "needs Write on topic")
	c.expect("clerk", `POST /v1/shares/dead/redrive {"key":"secret"}`, "403 Forbidden", "needs Write on topic")
	c.setPermission("clerk", "Read topic dlq.dead", false)
	c.await("clerk", jobs, "dead_letters_hidden")
	c.expect("clerk", "DELETE "+job, "403 Forbidden", "dead-letter topic")
	c.expect("admin", jobs, `"state":"dead"`)
}

// testControlHeaders has a worker reject records whose headers would cancel, replace or schedule a
// record in the dead-letter topic, to which the worker may not write.
func (c aclCluster) testControlHeaders() {
	c.createTopic("raw", 1, "chronos.schedule.enable=false") // stores the headers unchanged
	c.createTopic("dlq.raw", 1, "errors.deadletterqueue.group.enable=true")
	c.createQueue("raw")
	c.must(c.produce(c.admin, "dlq.raw", 0, "kept", headerDelay+"=1h", "chronos-schedule-id=victim"))
	c.createUser("worker", "Read group raw", "Read topic raw", "Write topic raw")
	producer := c.client("worker")
	c.must(c.produce(producer, "raw", 0, "cancel", "chronos-schedule-cancel=victim"))
	c.must(c.produce(producer, "raw", 0, "replace", "chronos-delay=1h", "chronos-schedule-id=victim"))
	c.must(c.produce(producer, "raw", 0, "recur", "chronos-schedule-every=1h"))
	ctx, worker := testContext(c.t), c.client("worker", kgo.ShareGroup("raw"), kgo.ConsumeTopics("raw"))
	done := make(chan struct{})
	defer func() { worker.Close(); <-done }()
	go func() {
		defer close(done)
		for f := worker.PollFetches(ctx); !f.IsClientClosed() && ctx.Err() == nil; f = worker.PollFetches(ctx) {
			f.EachRecord(func(r *kgo.Record) { r.Ack(kgo.AckReject) })
		}
	}()
	for _, r := range c.read("dlq.raw", 3) {
		if text := fmt.Sprintf("%s", r.Headers); len(r.Value) == 0 || strings.Contains(text, "chronos-schedule") ||
			strings.Contains(text, "chronos-delay") {
			c.t.Errorf("the dead letter %q has the headers %s", r.Value, text)
		}
	}
	c.await("admin", "GET /v1/schedules/count?topic=dlq.raw", `{"pending":1,`)
	c.expect("admin", "GET /v1/schedules?topic=dlq.raw&id=victim", `"bytes":4`)
}

// testRecovery checks that the admin can recover a broker that starts without a quorum.
func (c aclCluster) testRecovery() {
	survivor := c.Brokers[0]
	c.createUser("bystander")
	c.expect("bystander", "POST /v1/cluster/upgrade {}", "403 Forbidden")
	c.await("admin", "POST /v1/cluster/upgrade {}", "200 OK")
	c.expect("admin", "GET /v1/cluster", `"authorization":"enforce"`,
		`"listeners":[{"name":"default","protocol":"sasl_ssl","addr":"`+survivor.Addr())
	for _, s := range c.Brokers {
		s.Kill()
	}
	survivor.Spawn()
	const request = `POST /v1/cluster/recover {"lost":[2,3]`
	c.must(c.check(survivor, "", request+"}", "401 Unauthorized"))
	c.must(c.check(survivor, "admin", "GET /v1/cluster", "200 OK"))
	c.must(harness.Eventually(testenv.Patience, func() error {
		var plan httpapi.RecoveryPlan
		response := c.send(survivor, "admin", request+"}")
		if json.Unmarshal([]byte(strings.TrimPrefix(response, "200 OK")), &plan) != nil {
			return errors.New(response)
		}
		return c.check(survivor, "admin", request+`,"accept_loss":true,"plan_id":"`+plan.ID+`"}`, `"done":true`)
	}))
	c.must(c.check(survivor, "bystander", "GET /v1/clock", "403 Forbidden"))
}
