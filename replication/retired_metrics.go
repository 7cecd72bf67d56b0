package replication

import (
	"cmp"
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
)

// retiredMetrics keeps what partitions have counted when they leave service: a counter never falls,
// or who scrapes it would take that for a restart. It also says which topics have figures of their
// own, once and for as long as they exist. Manager.mu guards it.
type retiredMetrics struct {
	// topics has, for each topic with figures of its own, what its offline partitions have counted.
	// At most TopicMetricsMax.
	topics    map[metadata.TopicID]*partition.Traffic
	others    partition.Traffic // of partitions that are gone of all other topics
	counts    Counts
	schedules timer.Stats // without its gauges
}

// admit gives topics figures of their own, the oldest first, as long as there is room.
func (t *retiredMetrics) admit(topics ...*metadata.Topic) {
	topics = slices.Clone(topics)
	slices.SortFunc(topics, byAge)
	if t.topics == nil {
		t.topics = map[metadata.TopicID]*partition.Traffic{}
	}
	for _, topic := range topics {
		if len(t.topics) < TopicMetricsMax {
			t.topics[topic.ID] = &partition.Traffic{}
		}
	}
}

// byAge compares topics by when they were made.
func byAge(a, b *metadata.Topic) int {
	return cmp.Compare(a.Partitions[0].Number, b.Partitions[0].Number)
}

// retire notes what a partition has counted. It is called once, when the partition leaves service.
func (t *retiredMetrics) retire(id metadata.TopicID, p *partition.Partition) {
	var node Metrics
	var topic TopicMetrics
	addMetrics(&node, &topic, p, false)
	t.counts.add(node.Counts)
	addCounters(&t.schedules, node.Schedules)
	if topicSum := t.topics[id]; topicSum != nil {
		topicSum.Add(topic.Traffic)
	} else {
		t.others.Add(topic.Traffic)
	}
}

// forget makes room for the figures of another topic. One that was counted with the others stays
// with them.
func (t *retiredMetrics) forget(id metadata.TopicID) { delete(t.topics, id) }
