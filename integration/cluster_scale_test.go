package integration

import (
	"errors"
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
)

// These tests need most of a small machine, so they run only on request. With -v they print the idle cost of a broker.
var (
	scaleProcesses = flag.Int("scale.processes", 0, "number of brokers in TestManyProcesses; 0 skips it")
	scaleGroups    = flag.Bool("scale.groups", false, "run TestABrokerWithTheMostReplicaGroups")
)

func TestManyProcesses(t *testing.T) {
	if *scaleProcesses == 0 {
		t.Skip("run with -scale.processes")
	}
	c := harness.StartCluster(t, *scaleProcesses)
	last := c.Brokers[len(c.Brokers)-1]
	writeNewTopic := func(name string) {
		partitions, client := int32(len(c.Brokers)), newClient(t, last.Addr())
		defer client.Close()
		if _, err := kadm.NewClient(client).CreateTopic(testContext(t), partitions, 3, nil, name); err != nil {
			t.Fatal(err)
		}
		writeToEachPartition(t, last.Addr(), name, partitions)
	}
	writeNewTopic("before")
	c.AwaitInSync()
	logIdleCost(t, "a broker", last)
	controller := c.Broker(c.Controller())
	logIdleCost(t, "the controller", controller)
	if controller == last {
		last = c.Brokers[0]
	}
	controller.Kill()
	writeNewTopic("after")
	controller.Up()
	last.Restart()
	c.AwaitInSync()
	writeNewTopic("last")
}

// Eleven brokers are the fewest that have enough distinct lists of three brokers with broker 1 in each.
func TestABrokerWithTheMostReplicaGroups(t *testing.T) {
	if !*scaleGroups {
		t.Skip("run with -scale.groups")
	}
	const brokers, groups = 11, topology.GroupsMax - 1 // The metadata is one more.
	c := harness.StartCluster(t, brokers)
	logIdleCost(t, "with only the metadata", c.Broker(1))
	var lists [][]int32
	for a := int32(2); a <= brokers; a++ {
		for b := int32(2); b <= brokers; b++ {
			if a != b {
				lists = append(lists, []int32{1, a, b}, []int32{a, 1, b}, []int32{a, b, 1})
			}
		}
	}
	client := newClient(t, c.Broker(2).Addr())
	if err := createAssigned(t, client, "full", lists[:groups]); err != nil {
		t.Fatal(err)
	}
	writeToEachPartition(t, c.Broker(2).Addr(), "full", groups)
	c.AwaitPreferred()
	logIdleCost(t, fmt.Sprintf("with %d replica groups", groups+1), c.Broker(1))
	if err := createAssigned(t, client, "more", lists[groups:groups+1]); !errors.Is(err, kerr.InvalidReplicaAssignment) ||
		!strings.Contains(err.Error(), "broker 1 would be in 257") {
		t.Errorf("one more replica group on broker 1: %v", err)
	}
	if err := createAssigned(t, client, "elsewhere", [][]int32{{2, 3, 4}}); err != nil {
		t.Errorf("one more replica group on other brokers: %v", err)
	}
}

// createAssigned creates a topic with one partition for each list of brokers.
func createAssigned(t *testing.T, client *kgo.Client, name string, lists [][]int32) error {
	req, topic := kmsg.NewPtrCreateTopicsRequest(), kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, -1, -1
	for i, list := range lists {
		topic.ReplicaAssignment = append(topic.ReplicaAssignment,
			kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: int32(i), Replicas: list})
	}
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(testContext(t), client)
	if err != nil {
		return err
	}
	if result := resp.Topics[0]; result.ErrorCode != 0 {
		return fmt.Errorf("%w: %s", kerr.ErrorForCode(result.ErrorCode), *result.ErrorMessage)
	}
	return nil
}

func writeToEachPartition(t *testing.T, addr, topic string, partitions int32) {
	t.Helper()
	client := newClient(t, addr, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer client.Close()
	var records []*kgo.Record
	for i := range partitions {
		records = append(records, &kgo.Record{Topic: topic, Partition: i, Value: []byte("v")})
	}
	if err := client.ProduceSync(testContext(t), records...).FirstErr(); err != nil {
		t.Fatal(err)
	}
}

func logIdleCost(t *testing.T, what string, s *harness.Server) {
	t.Helper()
	const window = 10 * time.Second
	pid := s.Process().Pid()
	before, err := harness.CPU(pid)
	<-time.After(window)
	after, afterErr := harness.CPU(pid)
	resident, residentErr := harness.Resident(pid)
	if err := errors.Join(err, afterErr, residentErr); err != nil {
		t.Fatal(err)
	}
	t.Logf("idle, %s: %.1f %% of a core, %d MB resident", what, 100*float64(after-before)/float64(window), resident/1e6)
}
