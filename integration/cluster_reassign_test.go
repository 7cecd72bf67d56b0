package integration

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const reassignedTopic = "reassigned"

// reassignCluster has five brokers, and a topic whose only partition starts on brokers 1, 2 and 3.
type reassignCluster struct{ adminCluster }

// TestReassignmentAPIs checks what Kafka's tools do not send or do not show. Each step depends on
// the earlier steps.
func TestReassignmentAPIs(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, 3)
	r := &reassignCluster{adminCluster{c, kadm.NewClient(newClient(t, c.Broker(1).Addr()))}}
	wantCode(t, "create", r.create(t, reassignedTopic, -1, []int32{1, 2, 3}, false).ErrorCode, nil)
	record := &kgo.Record{Topic: reassignedTopic, Value: []byte("moves")}
	if err := newClient(t, c.Broker(1).Addr()).ProduceSync(testContext(t), record).FirstErr(); err != nil {
		t.Fatal(err)
	}
	r.declareQueue(t)
	c.Join()
	c.Join().Kill() // A move to broker 5 never ends.
	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"refusals", r.refusals},
		{"cancel", r.cancel},
		{"queue", r.queue},
		{"replace", r.replace},
		{"elect", r.elect},
		{"unregister", r.unregister},
	} {
		if !t.Run(step.name, step.run) {
			return
		}
	}
}

// alter sends a reassignment that forbids a change of the replication factor to broker 1.
func (r *reassignCluster) alter(t *testing.T, replicas []int32, want error) {
	t.Helper()
	got := requestAt[*kmsg.AlterPartitionAssignmentsResponse](t, r.Broker(1), &kmsg.AlterPartitionAssignmentsRequest{
		Version: 1, Topics: []kmsg.AlterPartitionAssignmentsRequestTopic{{
			Topic:      reassignedTopic,
			Partitions: []kmsg.AlterPartitionAssignmentsRequestTopicPartition{{Partition: 7}, {Replicas: replicas}},
		}},
	}).Topics[0].Partitions
	wantCode(t, "a missing partition", got[0].ErrorCode, kerr.UnknownTopicOrPartition)
	wantCode(t, fmt.Sprint("reassign to ", replicas), got[1].ErrorCode, want)
}

// state returns what a broker lists as reassignments, and then as the partition's replicas.
func (r *reassignCluster) state(t *testing.T, node int32) (text string) {
	t.Helper()
	list := requestAt[*kmsg.ListPartitionReassignmentsResponse](t, r.Broker(node),
		&kmsg.ListPartitionReassignmentsRequest{})
	for _, topic := range list.Topics {
		for _, p := range topic.Partitions {
			text += fmt.Sprintf("%s %v +%v -%v; ", topic.Topic, p.Replicas, p.AddingReplicas, p.RemovingReplicas)
		}
	}
	p := requestAt[*kmsg.DescribeTopicPartitionsResponse](t, r.Broker(node), &kmsg.DescribeTopicPartitionsRequest{
		Topics: []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: reassignedTopic}}, ResponsePartitionLimit: 1,
	}).Topics[0].Partitions[0]
	return fmt.Sprint(text, "replicas ", p.Replicas)
}

// wantState checks a broker other than the one that has acknowledged the change, without waiting.
func (r *reassignCluster) wantState(t *testing.T, want string) {
	t.Helper()
	if got := r.state(t, 2); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func (r *reassignCluster) refusals(t *testing.T) {
	r.alter(t, []int32{1, 2, 3}, nil)
	r.alter(t, nil, kerr.NoReassignmentInProgress)
	for _, replicas := range [][]int32{{}, {1, 2, 9}, {1, 2, -1}, {1, 2, 2}, {1, 2}} {
		r.alter(t, replicas, kerr.InvalidReplicaAssignment)
	}
	r.alter(t, []int32{1, 2, 3, 4}, kerr.InvalidReplicationFactor)
	r.wantState(t, "replicas [1 2 3]")
}

func (r *reassignCluster) cancel(t *testing.T) {
	r.alter(t, []int32{5, 1, 2}, nil)
	r.wantState(t, "reassigned [5 1 2 3] +[5] -[3]; replicas [5 1 2 3]")
	others := requestAt[*kmsg.ListPartitionReassignmentsResponse](t, r.Broker(2), &kmsg.ListPartitionReassignmentsRequest{
		Topics: []kmsg.ListPartitionReassignmentsRequestTopic{
			{Topic: reassignedTopic, Partitions: []int32{1}}, {Topic: "missing", Partitions: []int32{0}},
		},
	})
	if others.ErrorCode != 0 || len(others.Topics) > 0 {
		t.Errorf("the reassignments of other partitions are %+v", others)
	}
	r.wantElection(t, kerr.PreferredLeaderNotAvailable, "not in the ISR")
	r.alter(t, nil, nil)
	r.wantState(t, "replicas [1 2 3]")
}

func (r *reassignCluster) declareQueue(t *testing.T) {
	(&clusterOperator{t: t, at: r.Broker(1)}).wantOutput("3 replicas", "queue create jobs --partitions 1 --replicas 3")
}

// queue checks that an application can declare its queue while Metadata lists four replicas.
func (r *reassignCluster) queue(t *testing.T) {
	for _, replicas := range [][]int32{{1, 2, 5}, nil} {
		results, err := r.admin.AlterPartitionAssignments(testContext(t),
			kadm.AlterPartitionAssignmentsReq{"jobs": {0: replicas}})
		if err := cmp.Or(err, results.Error()); err != nil {
			t.Fatal(err)
		}
		r.declareQueue(t)
	}
}

func (r *reassignCluster) replace(t *testing.T) {
	r.alter(t, []int32{1, 2, 5}, nil)
	r.alter(t, []int32{1, 2, 4}, nil)
	err := harness.Eventually(testenv.Patience, func() error {
		if state := r.state(t, 2); strings.HasPrefix(state, reassignedTopic) {
			return fmt.Errorf("still moving: %s", state)
		} else if state != "replicas [1 2 4]" {
			t.Errorf("the reassignment is no longer listed, but the partition has %s", state)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// wantElection requests a preferred election from broker 2. nil also accepts that none is needed.
func (r *reassignCluster) wantElection(t *testing.T, want error, message string) {
	t.Helper()
	got := requestAt[*kmsg.ElectLeadersResponse](t, r.Broker(2), &kmsg.ElectLeadersRequest{
		Version: 2, TimeoutMillis: patienceMs,
		Topics: []kmsg.ElectLeadersRequestTopic{{Topic: reassignedTopic, Partitions: []int32{0}}},
	}).Topics[0].Partitions[0]
	if want == nil && got.ErrorCode == kerr.ElectionNotNeeded.Code {
		return
	}
	if err := checkResult(got.ErrorCode, got.ErrorMessage, want, message); err != nil {
		t.Errorf("elect: %v", err)
	}
}

// checkResult returns an error unless a response has the wanted error, and a part in its message.
func checkResult(code int16, message *string, want error, part string) error {
	got, text := kerr.ErrorForCode(code), *cmp.Or(message, new(""))
	if !errors.Is(got, want) || !strings.Contains(text, part) {
		return fmt.Errorf("got %s with the message %q, want %s with %q", fmt.Sprint(got), text, fmt.Sprint(want), part)
	}
	return nil
}

// awaitPartition waits until broker 2 reports a state of the partition.
func (r *reassignCluster) awaitPartition(t *testing.T, within time.Duration, leader int32, inSync int) {
	t.Helper()
	err := harness.Eventually(within, func() error {
		m, err := harness.Metadata(r.Broker(2).Addr())
		if err != nil {
			return err
		}
		i := slices.IndexFunc(m.Topics, func(t kmsg.MetadataResponseTopic) bool { return *t.Topic == reassignedTopic })
		if p := m.Topics[i].Partitions[0]; p.Leader != leader || len(p.ISR) < inSync {
			return fmt.Errorf("the leader is %d and the ISR %v, want %d and %d replicas", p.Leader, p.ISR, leader, inSync)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func (r *reassignCluster) elect(t *testing.T) {
	r.awaitPartition(t, testenv.Patience, 1, 3)
	r.alter(t, []int32{4, 1, 2}, nil)
	r.wantElection(t, nil, "")
	r.awaitPartition(t, 0, 4, 1)

	(&clusterOperator{t: t, at: r.Broker(2)}).wantOutput("", "cluster drain 4")
	r.awaitPartition(t, testenv.Patience, 1, 3)
	r.wantElection(t, kerr.PreferredLeaderNotAvailable, "chronos cluster drain 4 --undo")
}

func (r *reassignCluster) unregister(t *testing.T) {
	// The request is repeated, because broker 1 may not know yet that a broker is down or empty.
	unregister := func(node int32, want error, message string) {
		t.Helper()
		err := harness.Eventually(testenv.Patience, func() error {
			got := requestAt[*kmsg.UnregisterBrokerResponse](t, r.Broker(1), &kmsg.UnregisterBrokerRequest{BrokerID: node})
			return checkResult(got.ErrorCode, got.ErrorMessage, want, message)
		})
		if err != nil {
			t.Errorf("unregister %d: %v", node, err)
		}
	}
	unregister(4, kerr.InvalidRequest, "chronos cluster remove 4")
	unregister(5, nil, "")
	unregister(5, kerr.BrokerIDNotRegistered, "")
	r.alter(t, []int32{1, 2, 5}, kerr.InvalidReplicaAssignment)

	r.Broker(4).Kill()
	unregister(4, kerr.InvalidRequest, "still has replicas")
}
