package acls

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestMain(m *testing.M) { harness.Main(m) }

// cluster has three brokers, the topics "jobs" and "secret", and the user alice.
type cluster struct {
	t            *testing.T
	admin, alice *kgo.Client
	jobs         [16]byte
}

func TestGroupsFollowACLs(t *testing.T) {
	security := harness.NewSecurity(t)
	seeds := kgo.SeedBrokers(security.StartCluster(3).Addrs()...)
	c := &cluster{t: t}
	login := func(user, password string) *kgo.Client {
		client, err := kgo.NewClient(security.Login(user, password, seeds)...)
		c.must(err)
		t.Cleanup(client.Close)
		return client
	}
	c.admin = login(harness.Admin, harness.AdminPassword)
	admin := kadm.NewClient(c.admin)
	c.eventually(func() error {
		users, err := admin.AlterUserSCRAMs(t.Context(), nil, []kadm.UpsertSCRAM{
			{User: "alice", Mechanism: kadm.ScramSha256, Iterations: 4096, Password: "password"},
		})
		return errors.Join(err, users.Error())
	})
	topics, err := admin.CreateTopics(t.Context(), 1, 3, nil, "jobs", "secret")
	c.must(errors.Join(err, topics.Error()))
	c.jobs, c.alice = topics["jobs"].ID, login("alice", "password")
	c.addACL(kmsg.ACLPermissionTypeAllow, kmsg.ACLOperationAll, kmsg.ACLResourceTypeGroup, "*")
	c.addACL(kmsg.ACLPermissionTypeAllow, kmsg.ACLOperationRead, kmsg.ACLResourceTypeTopic, "jobs")
	c.addACL(kmsg.ACLPermissionTypeAllow, kmsg.ACLOperationWrite, kmsg.ACLResourceTypeTopic, "dlq.a")

	c.checkRegex()
	c.checkDeadLetterTopic()
	c.checkParkedShareFetch()
}

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) eventually(try func() error) {
	c.t.Helper()
	c.must(harness.Eventually(testenv.Patience, try))
}

// addACL creates an ACL for alice through each broker, so that it is in force on all of them.
func (c *cluster) addACL(p kmsg.ACLPermissionType, op kmsg.ACLOperation, kind kmsg.ACLResourceType, name string) {
	r := &kmsg.CreateACLsRequest{Creations: []kmsg.CreateACLsRequestCreation{{
		ResourceType: kind, ResourceName: name, ResourcePatternType: kmsg.ACLResourcePatternTypeLiteral,
		Principal: "User:alice", Host: "*", Operation: op, PermissionType: p,
	}}}
	for node := 1; node <= 3; node++ {
		c.eventually(func() error {
			out, err := r.RequestWith(c.t.Context(), c.admin.Broker(node))
			if err != nil {
				return err
			}
			return kerr.ErrorForCode(out.Results[0].ErrorCode)
		})
	}
}

func (c *cluster) checkRegex() {
	r := &kmsg.ConsumerGroupHeartbeatRequest{
		Group: "regex", MemberID: "m", RebalanceTimeoutMillis: 60_000, SubscribedTopicRegex: new(".*"),
		Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
	c.eventually(func() error {
		out, err := r.RequestWith(c.t.Context(), c.alice)
		if err != nil || out.Assignment == nil {
			return errors.Join(err, fmt.Errorf("no assignment in %+v", out))
		}
		if got := out.Assignment.Topics; len(got) != 1 || got[0].TopicID != c.jobs {
			c.t.Errorf("the regular expression matched %+v, want only jobs", got)
		}
		return nil
	})
}

func (c *cluster) joinShareGroup(group, topic string) error {
	r := &kmsg.ShareGroupHeartbeatRequest{GroupID: group, MemberID: "m", SubscribedTopicNames: []string{topic}}
	out, err := r.RequestWith(c.t.Context(), c.admin)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(out.ErrorCode)
}

// checkDeadLetterTopic asks each broker, because only one of them coordinates the group.
func (c *cluster) checkDeadLetterTopic() {
	for group, want := range map[string]error{"secret": kerr.TopicAuthorizationFailed, "jobs": nil, "missing": nil} {
		if group != "missing" {
			c.eventually(func() error { return c.joinShareGroup(group, group) })
		}
		r := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
			ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
			Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: metadata.ConfigDeadLetterTopic, Value: new("dlq.a")}},
		}}}
		for node := 1; node <= 3; node++ {
			c.eventually(func() error {
				out, err := r.RequestWith(c.t.Context(), c.alice.Broker(node))
				if err != nil {
					return err
				}
				if err = kerr.ErrorForCode(out.Resources[0].ErrorCode); kerr.IsRetriable(err) {
					return err
				}
				if !errors.Is(err, want) {
					c.t.Errorf("group %s at broker %d: got %v, want %v", group, node, err, want)
				}
				return nil
			})
		}
	}
}

// checkParkedShareFetch revokes Read on the group while a fetch waits, and then produces a record.
func (c *cluster) checkParkedShareFetch() {
	ctx := c.t.Context()
	produce := func(value string) error {
		return c.admin.ProduceSync(ctx, &kgo.Record{Topic: "jobs", Value: []byte(value)}).FirstErr()
	}
	r := &kmsg.ShareFetchRequest{
		GroupID: new("jobs"), MemberID: new("m"), MaxRecords: 1000, MaxBytes: 1 << 20, MaxWaitMillis: 100,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: c.jobs, Partitions: []kmsg.ShareFetchRequestTopicPartition{{}}}},
	}
	var leader *kgo.Broker
	receives := func(value string) bool {
		out, err := r.RequestWith(ctx, leader)
		return err == nil && len(out.Topics) > 0 && bytes.Contains(out.Topics[0].Partitions[0].Records, []byte(value))
	}
	c.eventually(func() error {
		topics, err := kadm.NewClient(c.admin).ListTopics(ctx, "jobs")
		leader = c.alice.Broker(int(topics["jobs"].Partitions[0].Leader))
		if err = errors.Join(err, c.joinShareGroup("jobs", "jobs"), produce("allowed")); err == nil && !receives("allowed") {
			return errors.New("the allowed fetch got no record")
		}
		return err
	})

	// A member that holds no records waits for the full time.
	r.MemberID, r.MaxWaitMillis = new("idle"), 5000
	leaked := make(chan bool, 1)
	go func() { leaked <- receives("revoked") }()
	c.addACL(kmsg.ACLPermissionTypeDeny, kmsg.ACLOperationRead, kmsg.ACLResourceTypeGroup, "jobs")
	c.must(produce("revoked"))
	if <-leaked {
		c.t.Error("a waiting fetch got a record that was produced after the revocation")
	}
}
