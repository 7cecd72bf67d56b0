package replication

import (
	"cmp"
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
)

// retiredMetrics keeps the counters of partitions that have left service. A counter must never
// decrease, because Prometheus would interpret that as a restart. It also records which topics have
// their own time series, a choice that lasts for the lifetime of the topic. Manager.mu guards it.
type retiredMetrics struct {
	// topics holds the traffic of the retired partitions of each topic that has its own series. It has
	// at most TopicMetricsMax entries.
	topics    map[metadata.TopicID]*partition.Traffic
	others    partition.Traffic // traffic of the retired partitions of all other topics
	counts    Counts
	schedules timer.Stats // counters only, no gauges
}

// register gives topics their own series, oldest first, up to TopicMetricsMax.
func (t *retiredMetrics) register(topics ...*metadata.Topic) {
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

// byAge orders topics by creation, oldest first.
func byAge(a, b *metadata.Topic) int {
	return cmp.Compare(a.Partitions[0].Number, b.Partitions[0].Number)
}

// retire saves the counters of a partition. It is called once, when the partition leaves service.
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

// forget frees a deleted topic's series for a new topic. Existing topics that are summed as
// OtherTopics stay there.
func (t *retiredMetrics) forget(id metadata.TopicID) { delete(t.topics, id) }
