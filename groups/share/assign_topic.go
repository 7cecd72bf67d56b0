package share

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// sharersMin is how many members have each partition, if there are so many: with one, a member that
// is slow or dead would hold the partition up.
const sharersMin = 2

// excessMax is how many times its share of a topic's partitions a member may keep. Java's client
// drops the acknowledgements for a partition that it has lost, so their work is done again. Too
// many partitions cost little, for a member takes no more records than it asks for.
const excessMax = 2

// seating is who has which partitions of one topic.
type seating struct {
	own     [][]int32 // by subscriber, ascending
	sharers []int     // by partition
}

// seat returns the partitions of each of a topic's subscribers, given those that each has had. A
// partition gets equally many seats as the others at least, which are enough for everybody, and a
// subscriber its share of the seats at least.
func seat(t assignor.Topic, had [][]int32) [][]int32 {
	partitions, subscribers := int(t.Partitions), len(had)
	s := seating{own: make([][]int32, subscribers), sharers: make([]int, partitions)}
	if partitions == 0 {
		return s.own
	}
	for i := range had {
		for _, p := range had[i] {
			if p >= 0 && p < t.Partitions && !mutant.On(mutant.ShareSeatsDealtAnew) {
				s.give(i, p)
			}
		}
	}
	seats := min(subscribers, max(sharersMin, (subscribers+partitions-1)/partitions))
	least, most := partitions*seats/subscribers, (partitions*seats+subscribers-1)/subscribers
	for i := range s.own {
		if len(s.own[i]) > excessMax*most {
			s.trim(i, most)
		}
	}
	// Another subscriber is first in each topic, so that not the same ones get what is left over.
	first := int(binary.BigEndian.Uint16(t.ID[:]))
	for p := range t.Partitions {
		s.fill(p, seats, first)
	}
	for i := range s.own {
		s.topUp(i, least)
	}
	return s.own
}

func (s *seating) has(subscriber int, p int32) bool {
	_, found := slices.BinarySearch(s.own[subscriber], p)
	return found
}

func (s *seating) give(subscriber int, p int32) {
	at, _ := slices.BinarySearch(s.own[subscriber], p)
	s.own[subscriber] = slices.Insert(s.own[subscriber], at, p)
	s.sharers[p]++
}

func (s *seating) bySharers(a, b int32) int { return cmp.Compare(s.sharers[a], s.sharers[b]) }

// trim leaves a subscriber so many partitions: those that the fewest others have.
func (s *seating) trim(subscriber, count int) {
	own := s.own[subscriber]
	slices.SortStableFunc(own, s.bySharers)
	for _, p := range own[count:] {
		s.sharers[p]--
	}
	slices.Sort(own[:count])
	s.own[subscriber] = own[:count]
}

// fill gives a partition's free seats to the subscribers who have the fewest partitions.
func (s *seating) fill(p int32, seats, first int) {
	free := seats - s.sharers[p]
	if free <= 0 {
		return
	}
	var others []int
	for turn := range s.own {
		if i := (first + turn) % len(s.own); !s.has(i, p) {
			others = append(others, i)
		}
	}
	slices.SortStableFunc(others, func(a, b int) int { return len(s.own[a]) - len(s.own[b]) })
	for _, i := range others[:free] {
		s.give(i, p)
	}
}

// topUp gives a subscriber who has fewer than so many partitions those that the fewest others have.
func (s *seating) topUp(subscriber, count int) {
	missing := count - len(s.own[subscriber])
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
