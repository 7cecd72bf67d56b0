package coordinators

import (
	"iter"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// topicSource provides the group coordinator with topic metadata for partition assignment.
type topicSource struct {
	replicas *replication.Manager
	newest   atomic.Pointer[topicSnapshot]
}

func newTopicSource(replicas *replication.Manager) *topicSource {
	c := &topicSource{replicas: replicas}
	c.newest.Store(&topicSnapshot{image: replicas.Image(), version: 1})
	return c
}

// current returns the topics of the current metadata image. The version increases whenever the
// image has changed.
func (c *topicSource) current() consumer.Topics {
	for {
		newest, image := c.newest.Load(), c.replicas.Image()
		if newest.image == image {
			return newest
		}
		next := &topicSnapshot{image: image, version: newest.version + 1}
		if c.newest.CompareAndSwap(newest, next) {
			return next
		}
	}
}

// topicSnapshot adapts a metadata image to consumer.Topics.
type topicSnapshot struct {
	image   *metadata.Image
	version int64
}

// Version returns a number that increases with each new snapshot.
func (t *topicSnapshot) Version() int64 { return t.version }

// Topic looks up a topic by name, including internal topics.
func (t *topicSnapshot) Topic(name string) (assignor.Topic, bool) {
	topic := t.image.Topic(name)
	if topic == nil {
		return assignor.Topic{}, false
	}
	return assignable(topic), true
}

// Name returns the name of a topic. It also knows an incoming topic, so that the groups keep the
// positions that its restore has stored.
func (t *topicSnapshot) Name(id assignor.TopicID) (string, bool) {
	topic := t.image.TopicByID(metadata.TopicID(id))
	if topic == nil {
		topic = t.image.IncomingByID(metadata.TopicID(id))
	}
	if topic == nil {
		return "", false
	}
	return topic.Name, true
}

// All iterates over the topics. It skips internal topics, so that a wildcard subscription does not
// match __consumer_offsets.
func (t *topicSnapshot) All() iter.Seq2[string, assignor.Topic] {
	return func(yield func(string, assignor.Topic) bool) {
		for _, topic := range t.image.Topics() {
			if !topic.Internal && !yield(topic.Name, assignable(topic)) {
				return
			}
		}
	}
}

func assignable(t *metadata.Topic) assignor.Topic {
	return assignor.Topic{ID: assignor.TopicID(t.ID), Partitions: int32(len(t.Partitions))}
}
