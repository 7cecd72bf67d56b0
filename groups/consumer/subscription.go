package consumer

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
)

// subscription is a set of topic names and an optional regular expression. Members with equal
// subscriptions share one value, so that its topics are resolved only once.
type subscription struct {
	names   []string // ascending, without repetition
	regex   string   // empty for none
	members int
	bytes   int64 // memory of names and regex

	// version is the topic metadata version against which the subscription was last resolved, or 0.
	// topics is the result and ids holds its IDs for the assignor. Both are sorted by ID.
	version int64
	topics  []assignor.Topic
	ids     []assignor.TopicID
	// searchedAt is when the last search for the regex began.
	searchedAt time.Time
}

// subscriptionKey returns a map key that uniquely identifies a subscription.
func subscriptionKey(names []string, regex string) string {
	var key []byte
	for _, s := range append([]string{regex}, names...) {
		key = binary.AppendUvarint(key, uint64(len(s)))
		key = append(key, s...)
	}
	return string(key)
}

// subscribe sets the member's subscription.
func (g *Group) subscribe(m *member, names []string, regex string) {
	names = sortNames(names)
	key := subscriptionKey(names, regex)
	s := g.subscriptions[key]
	if s != nil && s == m.subscription {
		return
	}
	if s == nil {
		s = &subscription{names: names, regex: regex, bytes: subscriptionBytes(names, regex)}
		g.subscriptions[key] = s
		g.subscriptionBytes += s.size()
	}
	s.members++
	g.unsubscribe(m)
	m.subscription = s
}

func (g *Group) unsubscribe(m *member) {
	s := m.subscription
	if s == nil {
		return
	}
	m.subscription = nil
	s.members--
	if s.members == 0 {
		g.subscriptionBytes -= s.size()
		delete(g.subscriptions, subscriptionKey(s.names, s.regex))
	}
}

// sortNames returns the names in order and without repetition.
func sortNames(names []string) []string {
	names = slices.Clone(names)
	slices.Sort(names)
	return slices.Compact(names)
}

// resolve looks up the subscription's topic names and adds matched, the topics that its regular
// expression matched.
func (s *subscription) resolve(topics Topics, matched []assignor.Topic) {
	found := slices.Clone(matched)
	for _, name := range s.names {
		if topic, ok := topics.Topic(name); ok {
			found = append(found, topic)
		}
	}
	s.version, s.topics = topics.Version(), sortTopics(found)
	s.ids = make([]assignor.TopicID, len(s.topics))
	for i := range s.topics {
		s.ids[i] = s.topics[i].ID
	}
}

// sortTopics sorts topics by ID and removes duplicates. It keeps the entry with the most
// partitions, which is the newest because topics only grow.
func sortTopics(topics []assignor.Topic) []assignor.Topic {
	slices.SortFunc(topics, func(a, b assignor.Topic) int {
		return cmp.Or(a.ID.Compare(b.ID), cmp.Compare(b.Partitions, a.Partitions))
	})
	return slices.CompactFunc(topics, func(a, b assignor.Topic) bool { return a.ID == b.ID })
}

// preferredAssignor returns the assignor with the most votes. In a tie, the first in
// Options.Assignors wins.
func (g *Group) preferredAssignor() string {
	votes := make(map[string]int)
	for _, m := range g.members {
		votes[m.assignor]++
	}
	return slices.MaxFunc(g.o.Assignors, func(a, b string) int {
		return cmp.Compare(votes[a], votes[b])
	})
}

// includes reports whether the subscription covers a topic. A regular expression that has not been
// resolved yet is assumed to match every existing topic.
func (s *subscription) includes(topics Topics, name string) bool {
	if _, named := slices.BinarySearch(s.names, name); named || s.regex == "" {
		return named
	}
	topic, ok := topics.Topic(name)
	if ok && s.version != 0 {
		_, ok = slices.BinarySearchFunc(s.ids, topic.ID, assignor.TopicID.Compare)
	}
	return ok
}
