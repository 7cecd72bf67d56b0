package integration

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// TestTwoTeams lets team a reach each of its limits in a cluster, while team b keeps working.
func TestTwoTeams(t *testing.T) {
	harness.Parallel(t)
	c := startACLCluster(t)
	for _, team := range []string{"a", "b"} {
		c.createUser(team, "Create topic *", "Write topic *", "Read topic *", "Read group *")
	}
	c.createTopic("ticks", 1)
	c.setQuotas(nil, map[string]float64{"max_partitions": 3, "max_share_sessions": 1, "max_coordinator_memory": 8000})
	c.testPartitionLimit()
	c.testSessionLimit()
	c.testRedriveQuota()
	c.testRecurringQuota()
	c.testMemoryLimit()
}

// setQuotas sets quotas of a user, or of the default user.
func (c aclCluster) setQuotas(user *string, values map[string]float64) {
	c.t.Helper()
	entry := kadm.AlterClientQuotaEntry{Entity: kadm.ClientQuotaEntity{{Type: "user", Name: user}}}
	for key, value := range values {
		entry.Ops = append(entry.Ops, kadm.AlterClientQuotaOp{Key: key, Value: value})
	}
	altered, err := kadm.NewClient(c.admin).AlterClientQuotas(testContext(c.t), []kadm.AlterClientQuotaEntry{entry})
	c.must(err)
	c.must(altered[0].Err)
	c.createTopic("after-"+*cmp.Or(user, new("default")), 1) // A broker that has the topic has the quotas.
}

// wantLog checks that a broker has logged a line with all of the texts.
func (c aclCluster) wantLog(texts ...string) {
	c.t.Helper()
	c.must(harness.Eventually(testenv.Patience, func() error {
		for _, s := range c.Brokers {
		lines:
			for line := range strings.Lines(s.Logs()) {
				for _, text := range texts {
					if !strings.Contains(line, text) {
						continue lines
					}
				}
				return nil
			}
		}
		return fmt.Errorf("no log line has %q", texts)
	}))
}

func (c aclCluster) testPartitionLimit() {
	create := func(user, topic string, partitions int32) error {
		admin := kadm.NewClient(c.client(user, kgo.ClientID("deploy")))
		_, err := admin.CreateTopic(testContext(c.t), partitions, -1, nil, topic)
		return err
	}
	c.must(create("a", "a.orders", 3), create("b", "b.orders", 3), create("admin", "large", 4))
	if err := create("a", "a.more", 1); !errors.Is(err, kerr.PolicyViolation) {
		c.t.Errorf("a topic beyond the limit: %v", err)
	}
	c.wantLog("deploy", "User:a has 3", "max_partitions is 3")
	c.await("a", `POST /v1/topics/a.auto/records {"value":1}`, "409 Conflict", "max_partitions is 3")
	r := kmsg.NewPtrMetadataRequest()
	r.AllowAutoTopicCreation, r.Topics = true, []kmsg.MetadataRequestTopic{{Topic: new("a.auto")}}
	response, err := r.RequestWith(testContext(c.t), c.client("a"))
	c.must(err)
	if response.Topics[0].ErrorCode != kerr.PolicyViolation.Code {
		c.t.Errorf("an automatic topic beyond the limit: %+v", response.Topics)
	}
}

func (c aclCluster) testSessionLimit() {
	ctx := testContext(c.t)
	open := func(user, member string) error {
		r := kmsg.NewPtrShareFetchRequest()
		r.GroupID, r.MemberID, r.MaxRecords = &user, &member, 1
		response, err := r.RequestWith(ctx, c.client(user).SeedBrokers()[0])
		c.must(err)
		return kerr.ErrorForCode(response.ErrorCode)
	}
	c.must(open("a", "first"))
	if err := open("a", "second"); !errors.Is(err, kerr.ShareSessionLimitReached) {
		c.t.Errorf("a session beyond the limit: %v", err)
	}
	c.must(open("b", "first"), open("admin", "first"), open("admin", "second"))
	c.wantLog("User:a has 1", "max_share_sessions is 1")
}

func (c aclCluster) testRedriveQuota() {
	c.createTopic("jobs", 1)
	c.createTopic("dlq.jobs", 1, "errors.deadletterqueue.group.enable=true")
	c.createQueue("jobs")
	c.setQuotas(new("b"), map[string]float64{"max_share_sessions": 9, "max_coordinator_memory": 1e6})
	worker := c.client("b", kgo.ShareGroup("jobs"), kgo.ConsumeTopics("jobs"))
	c.must(c.produce(c.admin, "jobs", 0, strings.Repeat("v", 50_000)))
	fetches := worker.PollRecords(testContext(c.t), 1)
	c.must(fetches.Err())
	fetches.Records()[0].Ack(kgo.AckReject)
	c.must(worker.FlushAcks(testContext(c.t)))
	worker.Close()
	c.read("dlq.jobs", 1)

	c.createUser("operator", "Write topic *", "Read topic *", "Read group *")
	c.setQuotas(new("operator"), map[string]float64{"producer_byte_rate": 10})
	c.must(c.check(c.Brokers[0], "operator", "POST /v1/shares/jobs/redrive {}", "200 OK", `"sent":1`),
		c.check(c.Brokers[0], "operator", "POST /v1/shares/jobs/redrive {}", "429 Too Many Requests"),
		c.check(c.Brokers[0], "operator", `POST /v1/shares/jobs/redrive {"dry_run":true}`, "200 OK"))
}

// testRecurringQuota gives team a a record that exceeds its quota with one run. The small record of team b in the
// same partition is the clock.
func (c aclCluster) testRecurringQuota() {
	c.setQuotas(new("a"), map[string]float64{"producer_byte_rate": 10})
	large, leader := strings.Repeat("v", 50_000), c.describeTopic("ticks").Partitions[0].Leader
	c.must(c.produce(c.client("a"), "ticks", 0, "kafka"+large, "chronos-schedule-every=100"))
	c.must(c.check(c.Broker(leader%3+1), "a", // The broker forwards the record to the leader.
		`POST /v1/topics/ticks/records {"value":"http`+large+`","schedule":{"every":"100ms"}}`, "200 OK"))
	c.must(c.produce(c.client("b"), "ticks", 0, "small", "chronos-schedule-every=100"))
	wantOneRunEach := func(records int) {
		runs := 0
		for _, r := range c.read("ticks", records) {
			if len(r.Value) > len(large) {
				runs++
			}
			if text := fmt.Sprintf("%s", r.Headers); strings.Contains(text, "User:") {
				c.t.Fatalf("a consumer sees the owner: %s", text)
			}
		}
		if runs != 2 {
			c.t.Errorf("team a has %d of the first %d runs, want the first of each record", runs, records)
		}
	}
	wantOneRunEach(12)
	c.wantLog("skips runs", "User:a")
	c.Broker(leader).Kill()
	c.Broker(leader).Up()
	var ends kadm.ListedOffsets
	c.must(harness.Eventually(testenv.Patience, func() (err error) {
		ends, err = kadm.NewClient(c.admin).ListEndOffsets(testContext(c.t), "ticks")
		return cmp.Or(err, ends.Error())
	}))
	wantOneRunEach(int(ends["ticks"][0].Offset) + 10)
}

// testMemoryLimit fills the memory of team a at one broker, which is then killed.
func (c aclCluster) testMemoryLimit() {
	reset := func(user, group string) string {
		return c.send(c.Brokers[0], user, "POST /v1/groups/"+group+`/reset {"to":"earliest","topic":"a.orders"}`)
	}
	// A shard that returns to the restarted broker would take a part of the user's memory with it.
	c.must(harness.Eventually(testenv.Patience, func() error {
		for _, p := range c.describeTopic("__consumer_offsets").Partitions {
			if p.Leader != p.Replicas[0] {
				return fmt.Errorf("shard %d is not at its preferred leader", p.Partition)
			}
		}
		return nil
	}))
	var group, response string
	for i := 0; !strings.HasPrefix(response, "409"); i++ {
		if group = fmt.Sprint("a-", i); i == 50 {
			c.t.Fatalf("the limit was never reached: %s", response)
		}
		response = reset("a", group)
	}
	if !strings.Contains(response, "max_coordinator_memory") {
		c.t.Errorf("the refusal is %s", response)
	}
	c.wantLog("of User:a use", "max_coordinator_memory is 8000")
	c.must(c.check(c.Brokers[0], "b", "POST /v1/groups/"+group+`/reset {"to":"earliest","topic":"a.orders"}`, "200 OK"))

	used := func(brokers ...*harness.Server) (sum float64) {
		for _, s := range brokers {
			sum += s.Metrics()[`chronos_user_usage{principal="User:a",quota="max_coordinator_memory"}`]
		}
		return sum
	}
	full, before := kadm.NewClient(c.admin).FindGroupCoordinators(testContext(c.t), group)[group].NodeID, 0.0
	c.must(harness.Eventually(testenv.Patience, func() error { // The metrics are sampled.
		if before = used(c.Brokers...); used(c.Broker(full)) < 5000 {
			return errors.New("the metrics lack the user's memory")
		}
		return nil
	}))
	c.Broker(full).Kill()
	c.must(harness.Eventually(testenv.Patience, func() error {
		if after := used(c.Broker(full%3+1), c.Broker((full+1)%3+1)); after < before*0.9 {
			return fmt.Errorf("the other brokers charge %v bytes, and all three have charged %v", after, before)
		}
		return nil
	}))
}
