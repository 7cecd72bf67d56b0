package remote

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// refusingBroker starts a cluster that refuses one record. The next lookup then finds no leader.
func refusingBroker(t *testing.T, brokers int, code *kerr.Error) Broker {
	t.Helper()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(brokers), kfake.SeedTopics(1, "jobs"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	hasRefused := false // The cluster runs one control function at a time.
	cluster.ControlKey(kmsg.Produce.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		hasRefused = true
		refusal := kmsg.NewProduceResponseTopicPartition()
		refusal.ErrorCode, refusal.ErrorMessage = code.Code, new("the server's reason")
		return &kmsg.ProduceResponse{Version: r.GetVersion(), Topics: []kmsg.ProduceResponseTopic{
			{Partitions: []kmsg.ProduceResponseTopicPartition{refusal}},
		}}, nil, true
	})
	cluster.ControlKey(kmsg.Metadata.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
		leaderless := kmsg.MetadataResponseTopicPartition{
			ErrorCode: kerr.LeaderNotAvailable.Code, Leader: -1, Replicas: []int32{0, 1, 2},
		}
		return &kmsg.MetadataResponse{Version: r.GetVersion(), Topics: []kmsg.MetadataResponseTopic{
			{Topic: new("jobs"), Partitions: []kmsg.MetadataResponseTopicPartition{leaderless}},
		}}, nil, hasRefused
	})
	return Broker{Addr: cluster.ListenAddrs()[0], credentials: new(credentials)}
}

func produceOne(t *testing.T, broker Broker) error {
	client, err := broker.NewClient("test")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	_, err = Produce(t.Context(), broker, client, Message{Topic: "jobs"})
	return err
}

func TestProduceWaitsForAnElection(t *testing.T) {
	for _, code := range []*kerr.Error{kerr.NotEnoughReplicas, kerr.NotLeaderForPartition} {
		if err := produceOne(t, refusingBroker(t, 3, code)); err != nil {
			t.Errorf("after %s: %v", code.Message, err)
		}
	}
}

func TestProduceFailsAtOnceIfNoElectionHelps(t *testing.T) {
	for brokers, code := range map[int]*kerr.Error{1: kerr.NotEnoughReplicas, 3: kerr.InvalidRecord} {
		wantError(t, produceOne(t, refusingBroker(t, brokers, code)), "the server's reason", code.Message)
	}
}

func TestALastingOutageEndsWithTheServersMessage(t *testing.T) {
	client, err := refusingBroker(t, 3, kerr.NotEnoughReplicas).NewClient("test")
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	p := producer{client: client, message: Message{Topic: "jobs"}} // Its wait is over.
	if err := p.locate(t.Context()); err != nil {
		t.Fatal(err)
	}
	wantError(t, p.sendToLeader(t.Context()), "the server's reason", "NOT_ENOUGH_REPLICAS")
}
