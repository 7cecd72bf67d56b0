package share

import (
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
)

// Assignor is Kafka's name of its only one for share groups.
const Assignor = "simple"

// overdueBeats is after how many intervals without a heartbeat a member's seats are dealt to others
// as well. Workers that were killed would else keep a partition from the living for a whole
// session.
const overdueBeats = 2

func (g *Group) noteOverdue(now time.Time) {
	hasChanged := false
	for _, m := range g.members {
		if isOverdue := now.After(m.overdueAt); isOverdue != m.isOverdue {
			m.isOverdue, hasChanged = isOverdue, true
		}
	}
	if hasChanged && g.assignedFor != 0 {
		g.raiseEpoch()
	}
}

// assign brings the targets up to date. Nothing has to be handed over in a share group, so they are
// in force at once. A member's is stored when it is told.
func (g *Group) assign(topics consumer.Topics) {
	if g.assignedFor == topics.Version() {
		return
	}
	members, subscribers := g.sorted(), map[string][]int{}
	for i, m := range members {
		for _, name := range m.topics {
			if !m.isOverdue {
				subscribers[name] = append(subscribers[name], i)
			}
		}
	}
	lists := make([][]assignor.TopicPartitions, len(members))
	for name, all := range subscribers {
		t, exists := topics.Topic(name)
		if !exists {
			continue
		}
		had := make([][]int32, len(all))
		for place, i := range all {
			had[place] = partitionsOf(members[i].regular(), t.ID)
		}
		for place, own := range seat(t, had) {
			i := all[place]
			lists[i] = append(lists[i], assignor.TopicPartitions{Topic: t.ID, Partitions: own})
		}
	}
	hasChanged := false
	for i, m := range members {
		if m.isOverdue {
			continue // It may still work on what it has.
		}
		target := m.setSeats(topics, assignor.NewAssignment(lists[i]))
		hasChanged = hasChanged || !target.Equal(m.target)
		m.target = target
		g.weigh(m)
	}
	if hasChanged && g.assignedFor != 0 { // Else the epoch has risen for it already.
		g.epoch++
	}
	g.assignedFor = topics.Version()
}

// regular returns a member's partitions without those that are known to be extra.
func (m *member) regular() assignor.Assignment {
	if m.isSeated {
		return m.seats
	}
	return m.target
}

// partitionsOf returns what an assignment has of a topic.
func partitionsOf(a assignor.Assignment, topic assignor.TopicID) []int32 {
	at, found := slices.BinarySearchFunc(a, topic,
		func(t assignor.TopicPartitions, id assignor.TopicID) int { return t.Topic.Compare(id) })
	if !found {
		return nil
	}
	return a[at].Partitions
}
