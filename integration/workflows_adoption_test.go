package integration

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func TestAProducerMayComeBeforeTheDeclaration(t *testing.T) {
	harness.Parallel(t)
	t.Run("node", func(t *testing.T) { testAdoption(t, harness.Start(t, harness.Options{})) })
	t.Run("cluster", func(t *testing.T) {
		c := harness.StartCluster(t, 3)
		testAdoption(t, c.Broker(1), c.Broker(2), c.Broker(3))
	})
}

func testAdoption(t *testing.T, brokers ...*harness.Server) {
	ctx, addr := testContext(t), brokers[0].Addr()
	q := &flowQueue{t: t, name: "orders", addrs: httpAddrsOf(brokers)}
	hasty := newClient(t, addr, kgo.AllowAutoTopicCreation(), kgo.RecordRetries(1), kgo.DisableIdempotentWrite())
	await(t, "a retriable refusal", func() (string, bool) {
		err := hasty.ProduceSync(ctx, q.record("hasty", "start", "order", "data")).FirstErr()
		if err == nil {
			t.Fatal("a plain topic has accepted a start")
		}
		return err.Error(), errors.Is(err, kerr.NotEnoughReplicas)
	})
	patient := newClient(t, addr)
	sent := kgo.AbortingFirstErrPromise(patient)
	patient.Produce(ctx, q.record("early", "start", "order", "data"), sent.Promise())
	patient.Produce(ctx, q.record("early", "signal", "paid", "paid"), sent.Promise())

	q.create(flowLock)
	if err := sent.Err(); err != nil {
		t.Fatal("the early producer has got", err)
	}
	q.work()
	q.checkOrder("early")
	topics, err := kadm.NewClient(newClient(t, addr)).ListTopics(ctx, q.name)
	if got := len(topics[q.name].Partitions); err != nil || got != flowPartitions {
		t.Errorf("the queue has %d partitions, %v; want %d", got, err, flowPartitions)
	}

	used := createTopic(t, addr, 2)
	q.must("POST /topics/"+used+"/records", map[string]any{"value": 1, "schedule": map[string]any{"in": "1h"}}, nil)
	q.refuses("POST /queues", map[string]any{"name": used, "workflows": true, "partitions": flowPartitions}, 400)
	topics, err = kadm.NewClient(newClient(t, addr)).ListTopics(ctx, used)
	if got := len(topics[used].Partitions); err != nil || got != 2 {
		t.Errorf("the refusal has left %d partitions, %v", got, err)
	}
	q.must("POST /queues", map[string]any{"name": "mails"}, nil)
	q.refuses("POST /queues", map[string]any{"name": "mails", "workflows": true}, 409)
}
