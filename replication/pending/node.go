package pending

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// Node provides the metadata and the partitions of the local node.
type Node interface {
	Image() *metadata.Image
	Partition(id metadata.TopicID, index int32) (*partition.Partition, error)
	Clock() clock.Clock
}

// partitionsIn returns the partitions that have a schedule, of one topic or of all topics in name
// order. It skips those that n cannot serve, unless the caller asks for that specific partition.
// Another leader responds for them, or Operations reports them as Gaps.
func partitionsIn(n Node, topic string, index int32) ([]*partition.Partition, error) {
	topics, err := topicsIn(n.Image(), topic, index)
	if err != nil {
		return nil, err
	}
	var all []*partition.Partition
	for _, t := range topics {
		for i := range t.Partitions {
			if index >= 0 && int32(i) != index {
				continue
			}
			p, err := n.Partition(t.ID, int32(i))
			if err != nil && topic != "" && index >= 0 {
				return nil, err
			}
			if err == nil && p.Schedule() != nil {
				all = append(all, p)
			}
		}
	}
	return all, nil
}

// topicsIn returns the named topic, which must have the partition index, or all topics if the name
// is empty.
func topicsIn(image *metadata.Image, topic string, index int32) ([]*metadata.Topic, error) {
	if topic == "" {
		return image.Topics(), nil
	}
	t := image.Topic(topic)
	if t == nil {
		return nil, fmt.Errorf("%w: %.249q", metadata.ErrUnknownTopic, topic)
	}
	if int(index) >= len(t.Partitions) {
		return nil, fmt.Errorf("%w: topic %s has no partition %d",
			partition.ErrUnknownPartition, topic, index)
	}
	return []*metadata.Topic{t}, nil
}
