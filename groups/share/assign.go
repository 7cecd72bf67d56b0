package share

import (
	"encoding/binary"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
)

// Assignor is Kafka's name of its only one for share groups.
const Assignor = "simple"

// sharersMin is how many members have each partition, if there are so many: with one, a member that
// is slow or dead would hold the partition up.
const sharersMin = 2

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
// in force at once, and are not stored: they follow from members and topics.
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
		for place := 0; exists && place < len(all); place++ {
			lists[all[place]] = append(lists[all[place]],
				assignor.TopicPartitions{Topic: t.ID, Partitions: partitionsOf(t, place, len(all))})
		}
	}
	hasChanged := false
	for i, m := range members {
		if m.isOverdue {
			continue // It may still work on what it has.
		}
		target := assignor.NewAssignment(lists[i])
		hasChanged = hasChanged || !target.Equal(m.target)
		m.target = target
		g.weigh(m)
	}
	if hasChanged && g.assignedFor != 0 { // Else the epoch has risen for it already.
		g.epoch++
	}
	g.assignedFor = topics.Version()
}

// partitionsOf returns what one of a topic's subscribers has. Each partition has equally many
// seats, enough for everybody, and they are dealt out in turn: from another member on for each
// topic, so that not the same ones get what is left over.
func partitionsOf(t assignor.Topic, place, subscribers int) (own []int32) {
	partitions := int(t.Partitions)
	if partitions == 0 {
		return nil
	}
	seats := min(subscribers, max(sharersMin, (subscribers+partitions-1)/partitions))
	first := (place + int(binary.BigEndian.Uint16(t.ID[:]))) % subscribers
	for seat := first; seat < partitions*seats; seat += subscribers {
		own = append(own, int32(seat/seats))
	}
	return own
}
