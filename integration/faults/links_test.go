package faults

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/history"
)

// Rows in which links between brokers are cut. Clients reach all.

// electionsMax is how often a partition may change its leader while links stay as they are.
const electionsMax = 3

// holdCut wants the load to go on while links are cut, without elections for ever, and heals them.
func (w *world) holdCut() {
	w.Helper()
	begun := time.Now()
	w.succeeds()
	before := w.reigns.newest()
	time.Sleep(*hold)
	w.goesOn()
	after := w.reigns.newest()
	for partition := range after {
		if after[partition] > before[partition]+electionsMax {
			w.Errorf("V: elections do not end: the epochs have gone from %v to %v", before, after)
			break
		}
	}
	w.say("healed after %s, at the epochs %v", time.Since(begun).Round(time.Millisecond), after)
	w.network.Heal()
	w.calm()
}

func cutOffLeader(w *world) {
	node := w.Leader(events, 0)
	conn := w.dial(node)
	w.say("broker %d is cut off", node)
	w.network.Cut(node, othersThan(node)...)
	if err := w.sendStray(conn)(); err == nil {
		w.Errorf("L: broker %d acknowledges alone", node)
	}
	w.await(func() error {
		if ends := endsOf(w.Broker(node).Addr(), events, reign{0, -1}); len(ends) > 0 {
			return fmt.Errorf("broker %d still answers as the leader", node)
		}
		return nil
	})
	w.holdCut()
}

func muteOneWay(w *world) {
	leader := w.Leader(events, 0)
	w.say("the leader %d does not reach %d", leader, othersThan(leader)[0])
	w.network.Mute(leader, othersThan(leader)[0])
	w.holdCut()

	controller := w.Controller()
	w.say("nobody reaches %d, which leads the metadata", controller)
	for _, node := range othersThan(controller) {
		w.network.Mute(node, controller)
	}
	// Not by kgo, which would stay with the broker that hears nobody and names itself as the controller.
	create := &kmsg.CreateTopicsRequest{Version: 7, TimeoutMillis: 5000, Topics: []kmsg.CreateTopicsRequestTopic{
		{Topic: "made-meanwhile", NumPartitions: 1, ReplicationFactor: -1},
	}}
	_, err := w.insist(func() int32 { return othersThan(controller)[0] }, create)
	if !errors.Is(err, kerr.TopicAlreadyExists) {
		w.must(err)
	}
	w.holdCut()
}

// bridge parts two brokers, both of which the third reaches.
func bridge(w *world) {
	leader := w.Leader(events, 0)
	w.say("brokers %d and %d are parted", leader, othersThan(leader)[0])
	w.network.Cut(leader, othersThan(leader)[0])
	w.holdCut()
}

// remakeTopic: a broker that has missed both still has the old topic, with records and schedules, under the name.
func remakeTopic(w *world) {
	const topic, old, fresh = "remade", 0, 1
	fill := func(producer int, dueMs int64) (writes []history.Write) {
		var records []*kgo.Record
		for n := range 4 * partitions {
			write := history.Write{Key: history.Key{Producer: producer, Number: n}, Partition: int32(n % partitions)}
			write.DueMs = dueMs * int64(n/partitions%2)
			writes, records = append(writes, write), append(records, recordOf(topic, write.Partition, write.Key, write.DueMs))
		}
		w.produceAll(w.client(), records)
		return writes
	}
	w.create(topic)
	node := w.Leader(topic, 0)
	fill(old, dueIn(*hold))
	w.say("broker %d is cut off", node)
	w.network.Cut(node, othersThan(node)...)
	w.delete(topic)
	w.create(topic)
	late := harness.PlainBatch(dueIn(0), harness.Record(valueOf(history.Key{Producer: old, Number: -1}, 0)))
	resp, err := w.dial(node).Do(w.produceRequest(topic, late))
	w.must(err)
	if resp.(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode == 0 {
		w.Errorf("L: broker %d acknowledges a record of a topic that is deleted", node)
	}
	w.say("the topic is made again")
	w.network.Heal()
	w.calm()
	writes := fill(fresh, dueIn(ahead))
	_, reads := w.awaitWritten(topic, writes)
	w.check(lettered("P", history.Phantom(writes, reads)), lettered("D", history.Duplicate(reads)))
}

// produceAll wants all records acknowledged.
func (w *world) produceAll(cl *kgo.Client, records []*kgo.Record) {
	w.Helper()
	defer time.AfterFunc(*patience, cl.Close).Stop()
	w.must(lettered("V", cl.ProduceSync(w.others.ctx, records...).FirstErr()))
}
