package txn

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/log/batch"
)

// Producer is a producer ID with its epoch.
type Producer struct {
	ID    batch.ProducerID    `json:"ID"`
	Epoch batch.ProducerEpoch `json:"Epoch"`
}

// NoProducer stands for the absence of a producer.
var NoProducer = Producer{batch.NoProducerID, batch.NoProducerEpoch}

// TopicPartition names a partition.
type TopicPartition struct {
	Topic     string `json:"Topic"`
	Partition int32  `json:"Partition"`
}

func (tp TopicPartition) compare(o TopicPartition) int {
	if c := strings.Compare(tp.Topic, o.Topic); c != 0 {
		return c
	}
	return cmp.Compare(tp.Partition, o.Partition)
}

// partitionSet is ordered, without duplicates, and never changed in place: metadata values share
// it.
type partitionSet []TopicPartition

func (s partitionSet) has(tp TopicPartition) bool {
	_, ok := slices.BinarySearchFunc(s, tp, TopicPartition.compare)
	return ok
}

func (s partitionSet) hasAll(all []TopicPartition) bool {
	return !slices.ContainsFunc(all, func(tp TopicPartition) bool { return !s.has(tp) })
}

// bytes returns the set's memory usage. The partitions of a topic share one name string.
func (s partitionSet) bytes() int64 {
	n := int64(len(s)) * memory.TransactionPartition
	for i := range s {
		if i == 0 || s[i].Topic != s[i-1].Topic {
			n += memory.Text(len(s[i].Topic))
		}
	}
	return n
}

// with returns the union.
func (s partitionSet) with(more []TopicPartition) partitionSet {
	u := make(partitionSet, 0, len(s)+len(more))
	u = append(append(u, s...), more...)
	slices.SortFunc(u, TopicPartition.compare)
	return slices.Compact(u)
}
