package integration

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestNodeIDZero starts a server with node ID 0, a common choice for the first broker. Clients must
// find it in every role, and its data directory must stay bound to that ID.
func TestNodeIDZero(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{Args: []string{"--node-id", "0"}})
	topic := createTopic(t, s.Addr(), 2)
	wantRolesOfNodeZero(t, s.Addr(), topic)

	producer := newClient(t, s.Addr(), kgo.TransactionalID(topic), kgo.DefaultProduceTopic(topic))
	if err := producer.BeginTransaction(); err != nil {
		t.Fatal(err)
	}
	produceSync(t, producer, numbered(3)...)
	if err := producer.EndTransaction(testContext(t), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	member := newClient(t, s.Addr(), kgo.ConsumerGroup(topic), kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	poll(testContext(t), t, member, 3)
	if err := member.CommitUncommittedOffsets(testContext(t)); err != nil {
		t.Fatal(err)
	}
	member.Close()

	s.Stop()
	wantOtherNode(t, s.DataDir(), "--node-id 0")
	s.Up()
	consume(t, s.Addr(), topic, 3)
}

// wantRolesOfNodeZero checks that broker 0 is the leader, the coordinator and the controller, and
// that its configs can be described and altered.
func wantRolesOfNodeZero(t *testing.T, addr, topic string) {
	t.Helper()
	ctx := testContext(t)
	admin := kadm.NewClient(newClient(t, addr))
	m, err := admin.Metadata(ctx, topic)
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(m.Brokers.NodeIDs(), []int32{0}) || m.Controller != 0 {
		t.Errorf("brokers %v, controller %d; want 0 alone", m.Brokers.NodeIDs(), m.Controller)
	}
	for _, p := range m.Topics[topic].Partitions {
		if p.Err != nil || p.Leader != 0 || !slices.Equal(p.Replicas, []int32{0}) ||
			!slices.Equal(p.ISR, []int32{0}) {
			t.Errorf("partition %+v; want leader and replica 0", p)
		}
	}
	for _, found := range []kadm.FindCoordinatorResponses{
		admin.FindGroupCoordinators(ctx, "g"), admin.FindTxnCoordinators(ctx, "x"),
	} {
		if err := found.Error(); err != nil {
			t.Error(err)
		}
		found.Each(func(r kadm.FindCoordinatorResponse) {
			if r.NodeID != 0 || r.Port == 0 {
				t.Errorf("the coordinator of %s is %+v; want node 0", r.Name, r)
			}
		})
	}
	configs, err := admin.DescribeBrokerConfigs(ctx, 0)
	if err != nil || len(configs) != 1 || configs[0].Err != nil {
		t.Fatalf("the configs of broker 0: %v, %v", configs, err)
	}
	for _, c := range configs[0].Configs {
		if (c.Key == "node.id" || c.Key == "broker.id") && c.MaybeValue() != "0" {
			t.Errorf("%s is %q; want 0", c.Key, c.MaybeValue())
		}
	}
	value := "1000000"
	altered, err := admin.AlterBrokerConfigs(ctx,
		[]kadm.AlterConfig{{Name: "log.retention.ms", Value: &value}}, 0)
	if err != nil || len(altered) != 1 || altered[0].Err != nil {
		t.Errorf("a config of broker 0 is not altered: %v, %v", altered, err)
	}
}

// TestDefaultNodeID checks that a data directory created without --node-id opens without the flag,
// but not with --node-id 0.
func TestDefaultNodeID(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	s.Stop()
	wantOtherNode(t, s.DataDir(), "--node-id 1", "--node-id", "0")
	s.Up()
}

// wantOtherNode starts a server on the data directory of another node. Startup must fail and
// suggest the flag in want.
func wantOtherNode(t *testing.T, dataDir, want string, args ...string) {
	t.Helper()
	launch, _, err := harness.ServeLaunch(dataDir, args...)
	if err != nil {
		t.Fatal(err)
	}
	out, err := exec.CommandContext(testContext(t), launch.Binary, launch.Args...).CombinedOutput()
	if err == nil || !strings.Contains(string(out), "start with "+want) {
		t.Errorf("a start with %v on data of another node: %v; want the advice %q\n%s",
			args, err, want, out)
	}
}
