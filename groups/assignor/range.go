package assignor

import (
	"cmp"
	"slices"
)

// Range splits each topic into one range of partitions per subscriber, using the same member order
// for all topics. Topics with equal partition counts and the same subscribers are therefore
// co-partitioned: the member with partition 3 of one topic has partition 3 of all. If a topic does
// not divide evenly, the first members get one more partition (Kafka's RangeAssignor).
//
// Static members come first and are ordered by instance ID, which survives a restart. The other
// members follow, ordered by member ID.
func Range(members []Member, topics []Topic) []Assignment {
	subscribed := subscriptions(members, topics)
	cuts := make([]rangeCut, len(topics))
	for t := range cuts {
		cuts[t].left = topics[t].Partitions
	}
	for _, own := range subscribed {
		for _, t := range own {
			cuts[t].members++
		}
	}
	all := make([]Assignment, len(members))
	for _, m := range rangeOrder(members) {
		assigned := make(Assignment, 0, len(subscribed[m]))
		for _, t := range subscribed[m] {
			assigned = assigned.with(topics[t].ID, cuts[t].next())
		}
		all[m] = assigned
	}
	return all
}

// rangeOrder returns the indices of the members in assignment order.
func rangeOrder(members []Member) []int {
	order := make([]int, len(members))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(i, j int) int {
		a, b := &members[i], &members[j]
		if (a.InstanceID == "") != (b.InstanceID == "") {
			return cmp.Compare(b.InstanceID, a.InstanceID) // dynamic members last
		}
		return cmp.Or(cmp.Compare(a.InstanceID, b.InstanceID), cmp.Compare(a.ID, b.ID))
	})
	return order
}

// rangeCut tracks the splitting of one topic.
type rangeCut struct {
	start   int32 // first unassigned partition
	left    int32 // number of unassigned partitions
	members int32 // subscribers without a range yet
}

// next returns the next member's range. Its size is the remaining partitions divided by the
// remaining members, rounded up.
func (c *rangeCut) next() []int32 {
	n := (c.left + c.members - 1) / c.members
	partitions := make([]int32, n)
	for i := range partitions {
		partitions[i] = c.start + int32(i)
	}
	c.start += n
	c.left -= n
	c.members--
	return partitions
}
