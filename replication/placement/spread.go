package placement

import "slices"

// Spread returns the Raft group for each of n new partitions of a topic. existing lists the groups
// of the topic's earlier partitions; those outside the pool are ignored. It hashes the topic and
// the partition index first over the leaders, and then over the winner's groups, with bounded
// loads:
//
//   - No broker leads more of this topic than its weighted share, rounded up. Where possible, none
//     leads less than its share, rounded down. A broker's partitions are spread evenly over its
//     groups.
//   - Within that rule, no broker leads more of the pool than 1.1 times its share, plus one.
//     Group.Partitions must include the partitions in existing.
//
// Shares are computed among the brokers that lead a group. A group whose leader is not in brokers
// is chosen only if there is no other. The result is nil if no group of the pool has a member.
func Spread(topic [16]byte, existing []uint32, n int, pool []Group, brokers []Broker) []uint32 {
	leaders := findLeaders(existing, pool, newRoster(brokers))
	if len(leaders) == 0 {
		leaders = findLeaders(existing, pool, absentLeaders(pool))
	}
	if len(leaders) == 0 || n <= 0 {
		return nil
	}
	extras := setQuotas(leaders, n)
	full := func(l *leader) bool { return l.need == 0 && (!l.spare || extras == 0) }
	open := slices.DeleteFunc(leaders, full)
	groups := make([]uint32, n)
	for p := range groups {
		c := newContest(hashPartition(topic, len(existing)+p))
		for i, l := range open {
			c.enter(i, l.hash, l.weight)
		}
		l := open[c.winner]
		groups[p] = l.assign(c.key)
		if l.need > 0 {
			l.need--
		} else {
			l.spare = false
			extras--
		}
		if full(l) {
			open = slices.DeleteFunc(open, full)
		}
	}
	return groups
}

// leader is a broker with the groups that it leads.
type leader struct {
	slot
	groups  []ledGroup
	ofTopic int // partitions before this call
	ofPool  int

	need  int  // new partitions that it must get
	spare bool // it may get one more than that
}

type ledGroup struct {
	id      uint32
	ofTopic int
}

// findLeaders returns those of a roster that lead a group, in its order.
func findLeaders(existing []uint32, pool []Group, r roster) []*leader {
	ofTopic := map[uint32]int{}
	for _, id := range existing {
		ofTopic[id]++
	}
	all, backing := make([]leader, len(r.slots)), make([]ledGroup, len(r.slots)*ledMax)
	leaders := make([]*leader, len(all))
	for i, s := range r.slots {
		all[i] = leader{slot: s, groups: backing[i*ledMax : i*ledMax : (i+1)*ledMax]}
		leaders[i] = &all[i]
	}
	for _, g := range pool {
		if i := r.slotAt(g.Members, 0); i != none {
			l, count := leaders[i], ofTopic[g.ID]
			l.groups = append(l.groups, ledGroup{id: g.ID, ofTopic: count})
			l.ofTopic += count
			l.ofPool += g.Partitions
		}
	}
	return slices.DeleteFunc(leaders, func(l *leader) bool { return len(l.groups) == 0 })
}

// absentLeaders returns the pool's leaders with equal weights. It is used when none of the given
// brokers leads a group.
func absentLeaders(pool []Group) roster {
	var brokers []Broker
	for _, g := range pool {
		if len(g.Members) > 0 {
			brokers = append(brokers, Broker{ID: g.Members[0]})
		}
	}
	return newRoster(brokers)
}

// assign gives a partition to one of the leader's groups that have the fewest partitions of the
// topic. Groups have equal weights, so the highest draw is the highest score.
func (l *leader) assign(key uint64) uint32 {
	var best *ledGroup
	var highest float64
	for i := range l.groups {
		g := &l.groups[i]
		u := draw(key, hashID(groupKind, g.id))
		if best == nil || g.ofTopic < best.ofTopic ||
			g.ofTopic == best.ofTopic && (u > highest || u == highest && g.id < best.id) {
			best, highest = g, u
		}
	}
	best.ofTopic++
	return best.id
}
