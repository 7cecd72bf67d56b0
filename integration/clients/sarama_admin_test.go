package clients

import (
	"testing"

	"github.com/IBM/sarama"
)

// TestSaramaAdministersGroups makes the group admin calls of kaf and kafka_exporter, which both use
// sarama.
func TestSaramaAdministersGroups(t *testing.T) {
	t.Parallel()
	topic := createTopic(t)
	saramaProduce(t, topic, produceOptions{codec: "none"}, []message{{value: "0"}, {value: "1"}})
	saramaGroupRead(t, topic, 1)
	kill(t, groupCoordinator, topic)
	admin, err := sarama.NewClusterAdmin([]string{serverAddr(t)}, saramaConfig())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = admin.Close() }() // No request is pending.
	listed, err := admin.ListConsumerGroups()
	if err != nil || listed[topic] != "consumer" {
		t.Errorf("listed as %q, %v", listed[topic], err)
	}
	d, err := admin.DescribeConsumerGroups([]string{topic})
	if err != nil || len(d) != 1 || d[0].State != "Empty" {
		t.Errorf("described as %+v, %v", d, err)
	}
	offsets, err := admin.ListConsumerGroupOffsets(topic, nil)
	if err != nil {
		t.Fatal(err)
	}
	if b := offsets.GetBlock(topic, 0); b == nil || b.Offset != 1 {
		t.Errorf("offset %+v", b)
	}
	if err := admin.DeleteConsumerGroupOffset(topic, topic, 0); err != nil {
		t.Errorf("delete an offset: %v", err)
	}
	if err := admin.DeleteConsumerGroup(topic); err != nil {
		t.Errorf("delete the group: %v", err)
	}
}
