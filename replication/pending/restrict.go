package pending

import (
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// TopicFilter restricts a list or count of all topics to the topics for which it returns true. A
// nil TopicFilter allows every topic. It does not apply to a request that names its topic. It is
// called only on the goroutine of the request.
type TopicFilter func(topic string) bool

// listedTopics is the Topic of a scope that has a list of topics in its Topics field. It is not a
// valid topic name. The text is part of the protocol and must not be reworded.
const listedTopics = "(listed topics)"

// scopeOf returns the scope of a list or count. A function cannot be sent to other brokers, so the
// scope lists the allowed topics.
func (allows TopicFilter) scopeOf(image *metadata.Image, topic string, index int32) scope {
	if allows == nil || topic != "" {
		return scope{Topic: topic, Partition: index}
	}
	s := scope{Topic: listedTopics, Partition: index, Topics: []string{}}
	for _, t := range image.Topics() {
		if allows(t.Name) {
			s.Topics = append(s.Topics, t.Name)
		}
	}
	return s
}

// topics returns the topics of the scope. It skips listed topics that have been deleted.
func (s scope) topics(image *metadata.Image) (topics []*metadata.Topic, _ error) {
	if s.Topics == nil {
		return topicsIn(image, s.Topic, s.Partition)
	}
	for _, name := range s.Topics {
		if t := image.Topic(name); t != nil {
			topics = append(topics, t)
		}
	}
	return topics, nil
}
