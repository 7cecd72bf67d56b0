package faults

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

// This file has the scenarios with network partitions between brokers. Clients can always reach all
// brokers.

// electionsMax limits the leader changes of a partition while the network does not change.
const electionsMax = 3

// holdCut checks that the workload makes progress and the leaders stabilize during a network
// partition. It then heals the network.
func (w *world) holdCut() {
	w.Helper()
	started := time.Now()
	w.AwaitSuccess()
	before := w.NewestEpochs()
	time.Sleep(*hold)
	w.AwaitProgress()
	after := w.NewestEpochs()
	for partition := range after {
		if after[partition] > before[partition]+electionsMax {
			w.Errorf("V: elections do not end: the epochs have gone from %v to %v", before, after)
			break
		}
	}
	w.LogStep("healed after %s, at the epochs %v", time.Since(started).Round(time.Millisecond), after)
	w.network.Heal()
	w.AwaitHealthy()
}

func cutOffLeader(w *world) {
	node := w.Leader(workload.Events, 0)
	conn := w.dial(node)
	w.LogStep("broker %d is cut off", node)
	w.network.Cut(node, othersThan(node)...)
	if err := w.sendStray(conn)(); err == nil {
		w.Errorf("L: broker %d acknowledged a record without a quorum", node)
	}
	w.Await(func() error {
		if _, ok := workload.HighWatermark(w.Broker(node).Addr(), workload.Events); ok {
			return fmt.Errorf("broker %d still responds as the leader", node)
		}
		return nil
	})
	w.holdCut()
}

func muteOneWay(w *world) {
	leader := w.Leader(workload.Events, 0)
	w.LogStep("the leader %d does not reach %d", leader, othersThan(leader)[0])
	w.network.Mute(leader, othersThan(leader)[0])
	w.holdCut()

	controller := w.Controller()
	w.LogStep("no broker can reach %d, the metadata leader", controller)
	for _, node := range othersThan(controller) {
		w.network.Mute(node, controller)
	}
	// Send a raw request. kgo would keep using the isolated broker, which still names itself as the
	// controller.
	create := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 5000, Topics: []kmsg.CreateTopicsRequestTopic{
		{Topic: "made-meanwhile", NumPartitions: 1, ReplicationFactor: -1},
	}}
	_, err := w.sendWithRetries(func() int32 { return othersThan(controller)[0] }, create)
	if !errors.Is(err, kerr.TopicAlreadyExists) {
		w.Must(err)
	}
	w.holdCut()
}

// bridge cuts the link between two brokers, while the third can reach both.
func bridge(w *world) {
	leader := w.Leader(workload.Events, 0)
	w.LogStep("the link between brokers %d and %d is cut", leader, othersThan(leader)[0])
	w.network.Cut(leader, othersThan(leader)[0])
	w.holdCut()
}

// recreateTopic deletes and recreates a topic while one broker is cut off. That broker still has
// the old topic under the same name. Its plain and scheduled records must not appear in the new
// topic.
func recreateTopic(w *world) {
	const topic, old, fresh = "remade", 0, 1
	fill := func(producer int, dueMs int64) (writes []history.Write) {
		var records []*kgo.Record
		for n := range 4 * workload.Partitions {
			write := history.Write{Producer: producer, Number: n, Partition: int32(n % workload.Partitions)}
			write.DueMs = dueMs * int64(n/workload.Partitions%2)
			writes = append(writes, write)
			records = append(records, workload.RecordOf(topic, write.Partition, write.Key, write.DueMs))
		}
		w.ProduceAll(w.Client(), records)
		return writes
	}
	w.Create(topic)
	node := w.Leader(topic, 0)
	fill(old, workload.DueIn(*hold))
	w.LogStep("broker %d is cut off", node)
	w.network.Cut(node, othersThan(node)...)
	w.delete(topic)
	w.Create(topic)
	value := workload.ValueOf(history.Key{Producer: old, Number: -1}, 0)
	late := harness.PlainBatch(workload.DueIn(0), harness.Record(value))
	resp, err := w.dial(node).Do(w.produceRequest(topic, late))
	w.Must(err)
	if resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode == 0 {
		w.Errorf("L: broker %d acknowledges a record of a topic that is deleted", node)
	}
	w.LogStep("the topic is recreated")
	w.network.Heal()
	w.AwaitHealthy()
	writes := fill(fresh, workload.DueIn(workload.Ahead))
	_, reads := w.AwaitWritten(topic, writes)
	w.Check(workload.OracleError("P", history.Phantom(writes, reads)), workload.OracleError("D", history.Duplicate(reads)))
}

// produceAll produces the records and fails the test unless all are acknowledged.
