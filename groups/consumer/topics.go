package consumer

import (
	"iter"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Topics is an immutable snapshot of the topics that can be consumed.
type Topics interface {
	// Version is positive and increases whenever the topics change. It may start over after a restart.
	Version() int64
	// Topic finds a topic by name.
	Topic(name string) (assignor.Topic, bool)
	// Name returns the name of a topic.
	Name(id assignor.TopicID) (string, bool)
	// All yields the topics that a regular expression may match, in any order.
	All() iter.Seq2[string, assignor.Topic]
}

// Moment holds the external inputs of an operation: the time and the topic metadata.
type Moment struct {
	Now    time.Time    // monotonic
	NowMs  clock.UnixMs // the wall clock, for times that are stored
	Topics Topics
	// Found is the completed search for this operation, or nil.
	Found *Search
}
