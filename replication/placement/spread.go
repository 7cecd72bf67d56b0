package placement

import "slices"

// Spread returns the group of each of n new partitions of a topic whose earlier partitions are in
// the groups has, by index; groups that are not in the pool are ignored. It is rendezvous hashing
// of topic and index over the leaders, then over the winner's groups, with bounded loads:
//
//   - Of this topic no broker leads more than the ceiling of its share by weight, nor fewer than
//     the floor where that can be reached, and its groups share that evenly.
//   - Of all partitions of the pool, as far as that allows, no broker leads more than 1.1 times its
//     share, plus one. Group.Partitions is taken to count those of has, too.
//
// Shares are among the brokers that lead a group. Groups whose leader is not among brokers are
// chosen only if there is no other. The result is nil if no group of the pool has a member.
func Spread(topic [16]byte, has []uint32, n int, pool []Group, brokers []Broker) []uint32 {
	leaders := findLeaders(has, pool, newRoster(brokers))
	if len(leaders) == 0 {
		leaders = findLeaders(has, pool, absentLeaders(pool))
	}
	if len(leaders) == 0 || n <= 0 {
		return nil
	}
	extras := setQuotas(leaders, n)
	full := func(l *leader) bool { return l.need == 0 && (!l.spare || extras == 0) }
	open := slices.DeleteFunc(leaders, full)
	groups := make([]uint32, n)
	for p := range groups {
		c := newContest(hashPartition(topic, len(has)+p))
		for i, l := range open {
			c.enter(i, l.hash, l.weight)
		}
		l := open[c.winner]
		groups[p] = l.take(c.key)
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
	seat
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
func findLeaders(has []uint32, pool []Group, r roster) []*leader {
	ofTopic := map[uint32]int{}
	for _, id := range has {
		ofTopic[id]++
	}
	all, room := make([]leader, len(r.seats)), make([]ledGroup, len(r.seats)*ledMax)
	leaders := make([]*leader, len(all))
	for i, s := range r.seats {
		all[i] = leader{seat: s, groups: room[i*ledMax : i*ledMax : (i+1)*ledMax]}
		leaders[i] = &all[i]
	}
	for _, g := range pool {
		if i := r.seatAt(g.Members, 0); i != nobody {
			l, count := leaders[i], ofTopic[g.ID]
			l.groups = append(l.groups, ledGroup{id: g.ID, ofTopic: count})
			l.ofTopic += count
			l.ofPool += g.Partitions
		}
	}
	return slices.DeleteFunc(leaders, func(l *leader) bool { return len(l.groups) == 0 })
}

// absentLeaders stands in for the brokers when none of them leads a group. All weigh the same.
func absentLeaders(pool []Group) roster {
	var brokers []Broker
	for _, g := range pool {
		if len(g.Members) > 0 {
			brokers = append(brokers, Broker{ID: g.Members[0]})
		}
	}
	return newRoster(brokers)
}

// take gives a partition to one of the groups that have least of the topic. They weigh the same,
// so the highest draw is the highest score.
func (l *leader) take(key uint64) uint32 {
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
