package placement

import "slices"

// Group is a few brokers that all have the same partitions.
type Group struct {
	ID         uint32
	Members    []int32 // broker ids: the preferred leader, who takes over from it, the others
	Partitions int     // how many it has now
}

const (
	// ledMax bounds the groups that a broker leads: each has a log and heartbeats of its own.
	ledMax = 4
	// earlyGroups is what three brokers make, so that a pool that began with one need not be divided.
	earlyGroups = 6
)

// MoreGroups returns the groups to add, with ids from next on, to a pool of groups that are all
// meant to have copies members, so that each broker is the preferred leader of its due: as many as
// there are other brokers, four at most; one if copies is 1. The groups that one broker leads have
// different second members as far as racks allow, so that its death is spread over the others. The
// rest come by Fill.
//
// While there are fewer brokers than copies, groups have one member, and the pool has six in all.
// Once there are enough, Widen those first: it changes who leads them.
func MoreGroups(pool []Group, copies int, brokers []Broker, next uint32) []Group {
	r := newRoster(brokers)
	if len(r.seats) == 0 || copies < 1 {
		return nil
	}
	t := newTally(r)
	for _, g := range pool {
		t.count(g.Members)
	}
	var more []Group
	add := func(members []int32) {
		t.count(members)
		more = append(more, Group{ID: next, Members: members})
		next++
	}
	if len(r.seats) < copies {
		for range earlyGroups - len(pool) {
			leader := r.choose(next, func(i int) (rank, bool) { return rank{float64(t.led[i])}, true })
			add([]int32{r.seats[leader].id})
		}
		return more
	}
	due := min(len(r.seats)-1, ledMax)
	if copies == 1 {
		due = 1
	}
	for round := range due {
		for leader, s := range r.seats {
			if t.led[leader] > round {
				continue
			}
			members := []int32{s.id}
			if copies > 1 {
				members = append(members, r.seats[t.second(next, leader, copies, nil)].id)
			}
			add(r.fill(next, members, copies))
		}
	}
	return more
}

// Widen returns the members for a group of the pool that has fewer than copies. All that it has
// stay members, and the others come by Fill. They are ordered so that leaders and second members
// come out even when the pool's groups are widened one after the other, and each result is stored
// in the pool. A group that has enough members, or for which there are not yet copies brokers,
// keeps those that it has.
func Widen(g Group, pool []Group, copies int, brokers []Broker) []int32 {
	r := newRoster(brokers)
	if len(g.Members) >= copies || len(r.seats) < copies {
		return slices.Clone(g.Members)
	}
	t := newTally(r)
	for _, other := range pool {
		// Who leads a narrow group is still open, so it does not count.
		if other.ID != g.ID && len(other.Members) >= copies {
			t.count(other.Members)
		}
	}
	members := r.fill(g.ID, g.Members, copies)
	leader := r.choose(g.ID, func(i int) (rank, bool) {
		// Of equals the earlier member leads: it has the data.
		place := slices.Index(members, r.seats[i].id)
		return rank{float64(t.led[i]), float64(place)}, place >= 0
	})
	ordered := []int32{r.seats[leader].id}
	if second := t.second(g.ID, leader, copies, members); second != nobody {
		ordered = append(ordered, r.seats[second].id)
	}
	for _, id := range members {
		if !slices.Contains(ordered, id) {
			ordered = append(ordered, id)
		}
	}
	return ordered
}

// tally is who leads and who comes second in a pool, by seat.
type tally struct {
	roster
	led      []int
	seconded []int
	seconds  [][]int // of the groups that a seat leads
}

func newTally(r roster) *tally {
	n := len(r.seats)
	return &tally{roster: r, led: make([]int, n), seconded: make([]int, n), seconds: make([][]int, n)}
}

func (t *tally) count(members []int32) {
	leader, second := t.seatAt(members, 0), t.seatAt(members, 1)
	if leader != nobody {
		t.led[leader]++
	}
	if second != nobody {
		t.seconded[second]++
	}
	if leader != nobody && second != nobody {
		t.seconds[leader] = append(t.seconds[leader], second)
	}
}

func (r roster) seatAt(members []int32, place int) int {
	if place >= len(members) {
		return nobody
	}
	return r.find(members[place])
}

// second chooses who takes over from a leader: one of members, or anybody if that is nil.
func (t *tally) second(group uint32, leader, copies int, members []int32) int {
	repeats := make([]int32, len(t.seats))
	for _, i := range t.seconds[leader] {
		repeats[i]++
	}
	// The leader's rack is the last resort only if the choice would cost the group a rack.
	costsRack := members == nil && t.racks >= copies
	return t.choose(group, func(i int) (rank, bool) {
		s := &t.seats[i]
		var sameRack, lostRack float64
		if s.rack == t.seats[leader].rack {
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
