package placement

import "slices"

// Fill returns have, unchanged and in its order, followed by more brokers until there are copies,
// or all brokers. Racks that the group does not have yet come first, then the least used; among
// them the rendezvous score for the group's id decides. A member that is not among brokers counts
// as a copy, in no rack.
func Fill(group uint32, have []int32, copies int, brokers []Broker) []int32 {
	return newRoster(brokers).fill(group, have, copies)
}

func (r roster) fill(group uint32, have []int32, copies int) []int32 {
	members := slices.Clone(have)
	taken, used := make([]bool, len(r.seats)), make([]int32, r.racks)
	for _, id := range have {
		if i := r.find(id); i != nobody {
			taken[i] = true
			used[r.seats[i].rack]++
		}
	}
	key := hashID(groupKind, group)
	for len(members) < copies {
		c, least := newContest(key), int32(len(members))
		for i, s := range r.seats {
			if taken[i] || used[s.rack] > least {
				continue
			}
			if used[s.rack] < least {
				c, least = newContest(key), used[s.rack]
			}
			c.enter(i, s.hash, s.weight)
		}
		if c.winner == nobody {
			break
		}
		taken[c.winner] = true
		used[r.seats[c.winner].rack]++
		members = append(members, r.seats[c.winner].id)
	}
	return members
}
