package groups

import (
	"maps"
	"slices"
)

// fetch handles OffsetFetch from the durable offsets. g is nil if the group does not exist; every
// offset is then -1, without an error.
func (g *group) fetch(r *FetchRequest) FetchResponse {
	if r.Topics == nil {
		return g.fetchAll(r.RequireStable)
	}
	resp := FetchResponse{Topics: make([]FetchTopicResult, len(r.Topics))}
	for i := range r.Topics {
		t := &r.Topics[i]
		found := make([]FetchedOffset, len(t.Partitions))
		for j, p := range t.Partitions {
			found[j] = FetchedOffset{Partition: p, Offset: -1, LeaderEpoch: -1}
			if g == nil {
				continue
			}
			k := topicPartition{t.Topic, p}
			c, ok := g.offsets.get(k)
			switch {
			case r.RequireStable && g.offsets.open.has(k):
				found[j].Err = ErrUnstableOffset
			case ok && isSameTopic(c.topicID, t.TopicID) && !g.isOrigins(&c):
				found[j] = g.fetched(k, &c)
			}
		}
		resp.Topics[i] = FetchTopicResult{Topic: t.Topic, TopicID: t.TopicID, Partitions: found}
	}
	return resp
}

func (g *group) fetchAll(requireStable bool) FetchResponse {
	var resp FetchResponse
	if g == nil {
		return resp
	}
	for _, topic := range slices.Sorted(maps.Keys(g.offsets.byTopic)) {
		partitions := g.offsets.byTopic[topic]
		t := FetchTopicResult{Topic: topic}
		for _, p := range slices.Sorted(maps.Keys(partitions)) {
			c := partitions[p]
			if g.isOrigins(&c) {
				continue
			}
			t.TopicID = c.topicID
			one := g.fetched(topicPartition{topic, p}, &c)
			if requireStable && g.offsets.open.has(topicPartition{topic, p}) {
				one = FetchedOffset{Partition: p, Offset: -1, LeaderEpoch: -1, Err: ErrUnstableOffset}
			}
			t.Partitions = append(t.Partitions, one)
		}
		if len(t.Partitions) > 0 {
			resp.Topics = append(resp.Topics, t)
		}
	}
	return resp
}

// isSameTopic reports whether two IDs can refer to the same topic. A zero ID matches any ID. The
// check keeps the offsets of a deleted topic from applying to a new topic with the same name.
func isSameTopic(a, b TopicID) bool {
	return a == b || a == TopicID{} || b == TopicID{}
}
