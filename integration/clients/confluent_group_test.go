//go:build cgo

package clients

import (
	"testing"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"
)

// TestConfluentStaticMembers restarts a static member that subscribes by a regular expression, in
// both group protocols. The member must resume at once at its committed offset.
func TestConfluentStaticMembers(t *testing.T) {
	t.Parallel()
	for _, protocol := range []string{"classic", "consumer"} {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			topic := createTopic(t)
			confluentProduce(t, topic, produceOptions{codec: "none"}, []message{
				{value: "0"}, {value: "1"}, {value: "2"}, {value: "3"},
			})
			for run := range 2 {
				if run > 0 {
					kill(t, groupCoordinator, topic)
				}
				c, err := kafka.NewConsumer(&kafka.ConfigMap{
					"bootstrap.servers": serverAddr(t), "group.id": topic, "group.protocol": protocol,
					"group.instance.id": "one", "auto.offset.reset": "earliest", "enable.auto.commit": false,
					"topic.metadata.refresh.interval.ms": pollMs,
				})
				if err != nil {
					t.Fatalf("make a consumer: %v", err)
				}
				if err := c.Subscribe("^"+topic+"$", nil); err != nil {
					t.Fatalf("subscribe: %v", err)
				}
				read := confluentPoll(t, c, 2)
				if read[0].offset != int64(2*run) {
					t.Errorf("run %d begins at offset %d", run, read[0].offset)
				}
				last := kafka.TopicPartition{Topic: &topic, Offset: kafka.Offset(2*run + 2)}
				if _, err := c.CommitOffsets([]kafka.TopicPartition{last}); err != nil {
					t.Fatalf("commit: %v", err)
				}
				if err := c.Close(); err != nil {
					t.Fatalf("close: %v", err)
				}
			}
		})
	}
}
