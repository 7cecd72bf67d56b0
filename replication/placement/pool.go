package placement

import "slices"

// Group describes a Raft group.
type Group struct {
	ID         uint32
	Members    []int32 // broker IDs: the preferred leader, its successor, the others
	Partitions int     // the current number of partitions
}

const (
	// ledMax bounds the Raft groups that one broker leads, because each has its own Raft log and
	// heartbeats.
	ledMax = 4
	// earlyGroups is the pool size for three brokers. Smaller clusters use it too, so that their Raft
	// groups need not be split when they grow.
	earlyGroups = 6
)

// MoreGroups returns the Raft groups to add to a pool, with IDs starting at next. Afterwards each
// broker is the preferred leader of as many groups as there are other brokers, but at most ledMax,
// or of one group if replicas is 1. The groups of one leader get different second members as far as
// racks allow, so that a failover spreads its load. The other members even out the replicas.
//
// While there are fewer brokers than replicas, the pool has earlyGroups groups of one member each.
// Once there are enough brokers, the caller must Widen those groups first, because that changes
// their leaders.
func MoreGroups(pool []Group, replicas int, brokers []Broker, next uint32) []Group {
	t := newRoleCounts(newRoster(brokers))
	more := t.beginGroups(pool, replicas, next)
	if len(more) > 0 && len(t.slots) >= replicas {
		t.addFollowers(pool, more, replicas)
	}
	return more
}

// RestoredGroups is MoreGroups for the empty pool of a restored cluster, except that Fill chooses
// the members after the second. Its results must never change: each broker computes them by itself,
// and a standby has its data where an earlier version has put it.
func RestoredGroups(replicas int, brokers []Broker, next uint32) []Group {
	r := newRoster(brokers)
	pool := newRoleCounts(r).beginGroups(nil, replicas, next)
	if len(r.slots) >= replicas {
		for i, g := range pool {
			pool[i].Members = r.fill(g.ID, g.Members, replicas)
		}
	}
	return pool
}

// beginGroups returns the groups that a pool lacks, with only their leaders and second members.
func (t *roleCounts) beginGroups(pool []Group, replicas int, next uint32) []Group {
	r := t.roster
	if len(r.slots) == 0 || replicas < 1 {
		return nil
	}
	for _, g := range pool {
		t.count(g.Members)
	}
	var more []Group
	add := func(members []int32) {
		t.count(members)
		more = append(more, Group{ID: next, Members: members})
		next++
	}
	if len(r.slots) < replicas {
		for range earlyGroups - len(pool) {
			leader := r.choose(next, func(i int) (rank, bool) { return rank{float64(t.led[i])}, true })
			add([]int32{r.slots[leader].id})
		}
		return more
	}
	target := min(len(r.slots)-1, ledMax)
	if replicas == 1 {
		target = 1
	}
	for round := range target {
		for leader, s := range r.slots {
			if t.led[leader] > round {
				continue
			}
			members := []int32{s.id}
			if replicas > 1 {
				members = append(members, r.slots[t.second(next, leader, replicas, nil)].id)
			}
			add(members)
		}
	}
	return more
}

// Widen returns the members for a Raft group that has fewer than the given number of replicas. It
// keeps the existing members and adds others with Fill. It orders them so that leaders and second
// members end up evenly spread, provided that the caller stores each result in the pool before the
// next call. The members stay unchanged if the group is large enough, or if there are too few
// brokers.
func Widen(g Group, pool []Group, replicas int, brokers []Broker) []int32 {
	r := newRoster(brokers)
	if len(g.Members) >= replicas || len(r.slots) < replicas {
		return slices.Clone(g.Members)
	}
	t := newRoleCounts(r)
	for _, other := range pool {
		// Ignore the groups that have yet to be widened, because their leaders may change.
		if other.ID != g.ID && len(other.Members) >= replicas {
			t.count(other.Members)
		}
	}
	members := r.fill(g.ID, g.Members, replicas)
	leader := r.choose(g.ID, func(i int) (rank, bool) {
		// In a tie the earlier member wins, because it already has the data.
		index := slices.Index(members, r.slots[i].id)
		return rank{float64(t.led[i]), float64(index)}, index >= 0
	})
	ordered := []int32{r.slots[leader].id}
	if second := t.second(g.ID, leader, replicas, members); second != none {
		ordered = append(ordered, r.slots[second].id)
	}
	for _, id := range members {
		if !slices.Contains(ordered, id) {
			ordered = append(ordered, id)
		}
	}
	return ordered
}

// roleCounts counts how often each broker of a roster is the leader and the second member in a
// pool.
type roleCounts struct {
	roster
	led      []int
	seconded []int
	seconds  [][]int // for each broker, the second members of the groups that it leads
}

func newRoleCounts(r roster) *roleCounts {
	n := len(r.slots)
	return &roleCounts{
		roster: r, led: make([]int, n), seconded: make([]int, n), seconds: make([][]int, n),
	}
}

func (t *roleCounts) count(members []int32) {
	leader, second := t.slotAt(members, 0), t.slotAt(members, 1)
	if leader != none {
		t.led[leader]++
	}
	if second != none {
		t.seconded[second]++
	}
	if leader != none && second != none {
		t.seconds[leader] = append(t.seconds[leader], second)
	}
}

func (r roster) slotAt(members []int32, index int) int {
	if index >= len(members) {
		return none
	}
	return r.find(members[index])
}

// second chooses the successor of a leader among members, or among all brokers if members is nil.
func (t *roleCounts) second(group uint32, leader, replicas int, members []int32) int {
	repeats := make([]int32, len(t.slots))
	for _, i := range t.seconds[leader] {
		repeats[i]++
	}
	// Avoiding the leader's rack has top priority only if using it would reduce the number of racks in
	// the group.
	costsRack := members == nil && t.racks >= replicas
	return t.choose(group, func(i int) (rank, bool) {
		s := &t.slots[i]
		var sameRack, lostRack float64
		if s.rack == t.slots[leader].rack {
			sameRack = 1
		}
		if costsRack {
			lostRack = sameRack
		}
		load := (float64(t.seconded[i]) + 0.5) / s.weight
		return rank{lostRack, float64(repeats[i]), sameRack, load},
			i != leader && (members == nil || slices.Contains(members, s.id))
	})
}
