package share

import (
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
)

// extrasMax bounds the partitions that backlogs add to one member's assignment.
const extrasMax = 64

// AssignIdle gives each idle member one more partition: the one with the largest backlog per
// member. backlogs counts the records that wait for a member. A member is idle if none of its
// partitions is listed there. A partition that is listed with 0 gets no more members.
//
// The member keeps the partition afterwards, because Java's client drops the acknowledgements for a
// partition that it has lost.
func (g *Group) AssignIdle(topics consumer.Topics, backlogs map[Partition]int64) {
	g.assign(topics)
	var idle []*member
	sharers := map[Partition]int64{}
	for _, m := range g.sorted() {
		if m.isOverdue {
			continue
		}
		isIdle := true
		for _, p := range partitionsIn(m.target) {
			if _, hasWork := backlogs[p]; hasWork {
				sharers[p]++
				isIdle = false
			}
		}
		if isIdle {
			idle = append(idle, m)
		}
	}
	candidates := slices.SortedFunc(maps.Keys(backlogs), Partition.Compare)
	for _, m := range idle {
		best, largest := Partition{}, 0.0
		for _, p := range candidates {
			each := float64(backlogs[p]) / float64(sharers[p]+1)
			if each > largest && m.subscribesTo(topics, p.Topic) {
				best, largest = p, each
			}
		}
		if largest > 0 && g.makeRoomForExtra(m) {
			m.extras = append(m.extras, best)
			sharers[best]++
			g.raiseEpoch()
		}
	}
}

// makeRoomForExtra reports whether a member may get another partition. At extrasMax it removes the
// member's oldest extra partition that has no acquired records.
func (g *Group) makeRoomForExtra(m *member) bool {
	if len(m.extras) < extrasMax {
		return true
	}
	i := slices.IndexFunc(m.extras, func(p Partition) bool {
		s := g.partitions[p]
		return s == nil || s.inFlight == 0 && s.Stats(0).Acquired == 0
	})
	if i >= 0 {
		m.extras = slices.Delete(m.extras, i, i+1)
	}
	return i >= 0
}

// setBase sets a member's regular partitions, and returns them together with its extra ones.
func (m *member) setBase(topics consumer.Topics, base assignor.Assignment) assignor.Assignment {
	if !m.hasBase {
		// A stored assignment does not say which partitions were extra, so the member keeps them all.
		m.extras = slices.DeleteFunc(partitionsIn(m.target), func(p Partition) bool {
			_, found := slices.BinarySearch(partitionsOf(base, p.Topic), p.Index)
			return found
		})
	}
	m.base, m.hasBase = base, true
	m.extras = slices.DeleteFunc(m.extras,
		func(p Partition) bool { return !m.subscribesTo(topics, p.Topic) })
	if len(m.extras) == 0 {
		m.extras = nil
		return base
	}
	all := slices.Clone(base)
	for _, p := range m.extras {
		all = append(all, assignor.TopicPartitions{Topic: p.Topic, Partitions: []int32{p.Index}})
	}
	return assignor.NewAssignment(all)
}

func partitionsIn(a assignor.Assignment) (all []Partition) {
	for topic, index := range a.All() {
		all = append(all, Partition{topic, index})
	}
	return all
}
