package coordinators

import (
	"iter"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// consumable gives package groups the topics that consumers can be assigned.
type consumable struct {
	replicas *replication.Manager
	newest   atomic.Pointer[consumableTopics]
}

func newConsumable(replicas *replication.Manager) *consumable {
	c := &consumable{replicas: replicas}
	c.newest.Store(&consumableTopics{image: replicas.Image(), version: 1})
	return c
}

// now returns the topics there are. Every image is one state of them.
func (c *consumable) now() consumer.Topics {
	for {
		newest, image := c.newest.Load(), c.replicas.Image()
		if newest.image == image {
			return newest
		}
		next := &consumableTopics{image: image, version: newest.version + 1}
		if c.newest.CompareAndSwap(newest, next) {
			return next
		}
	}
}

// consumableTopics is an image as package groups sees it.
type consumableTopics struct {
	image   *metadata.Image
	version int64
}

// Version counts the images that groups have seen.
func (t *consumableTopics) Version() int64 { return t.version }

// Topic finds any topic by name.
func (t *consumableTopics) Topic(name string) (assignor.Topic, bool) {
	topic := t.image.Topic(name)
	if topic == nil {
		return assignor.Topic{}, false
	}
	return assignable(topic), true
}

// Name returns the name of a topic.
func (t *consumableTopics) Name(id assignor.TopicID) (string, bool) {
	topic := t.image.TopicByID(metadata.TopicID(id))
	if topic == nil {
		return "", false
	}
	return topic.Name, true
}

// All leaves internal topics out: who asks for everything does not mean the offsets of all groups.
func (t *consumableTopics) All() iter.Seq2[string, assignor.Topic] {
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
