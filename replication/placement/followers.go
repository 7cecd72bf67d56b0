package placement

import (
	"math"
	"slices"
)

// levelRounds is how often addFollowers chooses each group's followers. The first round cannot know
// which brokers the last groups will be unable to take.
const levelRounds = 3

// addFollowers extends each group of more to the given number of replicas. It chooses a member by
// rack, then by weighted load, and then by hash. The groups of pool only add to the load.
func (t *roleCounts) addFollowers(pool, more []Group, replicas int) {
	loads := make([]float64, len(t.slots))
	charge := func(members []int32, size float64) {
		for _, id := range members {
			if i := t.find(id); i != none {
				loads[i] += size
			}
		}
	}
	for _, g := range slices.Concat(pool, more) {
		charge(g.Members, t.sizeOf(g))
	}
	for range levelRounds {
		for i := range more {
			g, size := &more[i], t.sizeOf(more[i])
			charge(g.Members, -size)
			for g.Members = g.Members[:min(replicas, 2)]; len(g.Members) < replicas; {
				g.Members = append(g.Members, t.follower(*g, loads, size))
			}
			charge(g.Members, size)
		}
	}
}

// sizeOf returns the relative number of new partitions that Spread gives a group. It is a whole
// number, so that equal loads compare as equal, whatever the order of their sums.
func (t *roleCounts) sizeOf(g Group) float64 {
	const scale = 120
	leader := t.slotAt(g.Members, 0)
	if leader == none {
		return 0
	}
	return math.Ceil(scale * t.slots[leader].weight / float64(t.led[leader]))
}

// follower returns the next member for a group of the given size.
func (r roster) follower(g Group, loads []float64, size float64) int32 {
	used := make([]int32, r.racks)
	for _, id := range g.Members {
		used[r.slots[r.find(id)].rack]++
	}
	return r.slots[r.choose(g.ID, func(i int) (rank, bool) {
		s := &r.slots[i]
		load := (loads[i] + size/2) / s.weight
		return rank{float64(used[s.rack]), load}, !slices.Contains(g.Members, s.id)
	})].id
}
