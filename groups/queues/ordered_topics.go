package queues

import (
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file tells the partitions which topics have an ordered queue. The metadata has a group's
// configs, but only its coordinator knows its topics, and reports those with another name.

// reportedOrder has report.InOrder and report.OrderedGroups of all brokers. It is immutable.
type reportedOrder struct{ topics, groups map[string]bool }

// unreportedOrder caches hasUnreportedGroup for one image and one state of the reports.
type unreportedOrder struct {
	image    *metadata.Image
	reported *reportedOrder
	exists   bool
}

// isOrdered reports whether a queue may order the jobs of a topic. While an ordered group is
// unreported, as after its creation or a restart, that may be the topic of any queue.
func (n *Node) isOrdered(topic string) bool {
	image, reported := n.o.Replicas.Image(), n.reportedOrder.Load()
	if g := image.Group(topic); g != nil && g.Share.Queue.OrdersByKey || reported.topics[topic] {
		return true
	}
	if t := image.Topic(topic); t == nil || !t.Config.RetentionWaitsForShares {
		return false
	}
	u := n.unreportedOrder.Load()
	if u == nil || u.image != image || u.reported != reported {
		u = &unreportedOrder{image, reported, hasUnreportedGroup(image, reported)}
		n.unreportedOrder.Store(u)
	}
	return u.exists
}

// hasUnreportedGroup reports whether the topics of some ordered group are unknown.
func hasUnreportedGroup(image *metadata.Image, reported *reportedOrder) bool {
	return slices.ContainsFunc(image.Groups(), func(g *metadata.Group) bool {
		return g.Share.Queue.OrdersByKey && image.Topic(g.ID) == nil && !reported.groups[g.ID]
	})
}

// addOrderedTopics lists the topics of a group's sorted partitions that isOrdered would not find by
// itself.
func (r *report) addOrderedTopics(image *metadata.Image, group string, partitions []measurement) {
	if !image.ShareConfig(group).Queue.OrdersByKey {
		return
	}
	known := len(r.InOrder)
	for i, p := range partitions {
		if p.Topic != group && (i == 0 || p.Topic != partitions[i-1].Topic) {
			r.InOrder = append(r.InOrder, p.Topic)
		}
	}
	if len(r.InOrder) > known {
		r.OrderedGroups = append(r.OrderedGroups, group)
	}
}
