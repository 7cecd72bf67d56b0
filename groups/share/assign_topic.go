package share

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/chronosdb/chronosdb/groups/assignor"
)

// sharersMin is the minimum number of members per partition, if the topic has that many
// subscribers. A single slow or dead member would otherwise stall the partition.
const sharersMin = 2

// excessMax is the multiple of its fair share of a topic's partitions that a member may keep.
// Revoking is costly: the Java client drops its acknowledgements for a revoked partition, so those
// records are processed again. Excess partitions are cheap, because a member receives only as many
// records as it requests.
const excessMax = 2

// topicAssignment maps the subscribers of one topic to their partitions.
type topicAssignment struct {
	assigned [][]int32 // sorted partitions of each subscriber
	sharers  []int     // number of subscribers of each partition
}

// assignTopic returns the partitions of each subscriber of a topic, given their previous
// partitions. Every partition has the same number of slots, chosen so that there is a slot for
// every subscriber. All slots are filled, and each subscriber gets at least its fair share. A
// partition may end up with more subscribers than slots.
func assignTopic(t assignor.Topic, previous [][]int32) [][]int32 {
	partitions, subscribers := int(t.Partitions), len(previous)
	s := topicAssignment{assigned: make([][]int32, subscribers), sharers: make([]int, partitions)}
	if partitions == 0 {
		return s.assigned
	}
	for i := range previous {
		for _, p := range previous[i] {
			if p >= 0 && p < t.Partitions {
				s.give(i, p)
			}
		}
	}
	slots := min(subscribers, max(sharersMin, (subscribers+partitions-1)/partitions))
	shareMin, shareMax := partitions*slots/subscribers, (partitions*slots+subscribers-1)/subscribers
	for i := range s.assigned {
		if len(s.assigned[i]) > excessMax*shareMax {
			s.trim(i, shareMax)
		}
	}
	// Start at a different subscriber for each topic, so that the remainder does not always go to the
	// same members.
	first := int(binary.BigEndian.Uint16(t.ID[:]))
	for p := range t.Partitions {
		s.fill(p, slots, first)
	}
	for i := range s.assigned {
		s.topUp(i, shareMin)
	}
	return s.assigned
}

func (s *topicAssignment) has(subscriber int, p int32) bool {
	_, found := slices.BinarySearch(s.assigned[subscriber], p)
	return found
}

func (s *topicAssignment) give(subscriber int, p int32) {
	at, _ := slices.BinarySearch(s.assigned[subscriber], p)
	s.assigned[subscriber] = slices.Insert(s.assigned[subscriber], at, p)
	s.sharers[p]++
}

func (s *topicAssignment) bySharers(a, b int32) int {
	return cmp.Compare(s.sharers[a], s.sharers[b])
}

// trim reduces a subscriber to count partitions, keeping the least shared ones.
func (s *topicAssignment) trim(subscriber, count int) {
	assigned := s.assigned[subscriber]
	slices.SortStableFunc(assigned, s.bySharers)
	for _, p := range assigned[count:] {
		s.sharers[p]--
	}
	slices.Sort(assigned[:count])
	s.assigned[subscriber] = assigned[:count]
}

// fill gives a partition's free slots to the subscribers with the fewest partitions.
func (s *topicAssignment) fill(p int32, slots, first int) {
	free := slots - s.sharers[p]
	if free <= 0 {
		return
	}
	var others []int
	for turn := range s.assigned {
		if i := (first + turn) % len(s.assigned); !s.has(i, p) {
			others = append(others, i)
		}
	}
	slices.SortStableFunc(others, func(a, b int) int {
		return len(s.assigned[a]) - len(s.assigned[b])
	})
	for _, i := range others[:free] {
		s.give(i, p)
	}
}

// topUp adds the least shared partitions to a subscriber until it has count partitions.
func (s *topicAssignment) topUp(subscriber, count int) {
	missing := count - len(s.assigned[subscriber])
	if missing <= 0 {
		return
	}
	var others []int32
	for p := range int32(len(s.sharers)) {
		if !s.has(subscriber, p) {
			others = append(others, p)
		}
	}
	slices.SortStableFunc(others, s.bySharers)
	for _, p := range others[:missing] {
		s.give(subscriber, p)
	}
}
