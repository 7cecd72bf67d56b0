package placement

import "slices"

// Fill extends the member list have to the given number of replicas, or to all brokers if there are
// fewer. The existing members keep their order. It prefers the racks that the group uses least, and
// among their brokers the highest rendezvous score for the group's ID. A member that is not in
// brokers counts as a replica without a rack.
func Fill(group uint32, have []int32, replicas int, brokers []Broker) []int32 {
	return newRoster(brokers).fill(group, have, replicas)
}

func (r roster) fill(group uint32, have []int32, replicas int) []int32 {
	members := slices.Clone(have)
	taken, used := make([]bool, len(r.slots)), make([]int32, r.racks)
	for _, id := range have {
		if i := r.find(id); i != none {
			taken[i] = true
			used[r.slots[i].rack]++
		}
	}
	key := hashID(groupKind, group)
	for len(members) < replicas {
		c, least := newContest(key), int32(len(members))
		for i, s := range r.slots {
			if taken[i] || used[s.rack] > least {
				continue
			}
			if used[s.rack] < least {
				c, least = newContest(key), used[s.rack]
			}
			c.enter(i, s.hash, s.weight)
		}
		if c.winner == none {
			break
		}
		taken[c.winner] = true
		used[r.slots[c.winner].rack]++
		members = append(members, r.slots[c.winner].id)
	}
	return members
}
