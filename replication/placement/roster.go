package placement

import (
	"cmp"
	"slices"
)

// Broker describes a broker that may receive replicas.
type Broker struct {
	ID     int32
	Rack   string // if empty, the broker counts as its own rack
	Weight int32  // 100 is usual; less than 1 counts as 1
}

const weightMin = 1

// roster lists the brokers sorted by ID, so that results do not depend on the caller's order.
type roster struct {
	slots []slot
	racks int
}

type slot struct {
	id     int32
	rack   int // below roster.racks
	hash   uint64
	weight float64
}

func newRoster(brokers []Broker) roster {
	sorted := slices.Clone(brokers)
	slices.SortFunc(sorted, func(a, b Broker) int {
		if a.ID != b.ID {
			return cmp.Compare(a.ID, b.ID)
		}
		return cmp.Or(cmp.Compare(a.Rack, b.Rack), cmp.Compare(a.Weight, b.Weight))
	})
	sorted = slices.CompactFunc(sorted, func(a, b Broker) bool { return a.ID == b.ID })
	r := roster{slots: make([]slot, len(sorted))}
	racks := map[string]int{}
	for i, b := range sorted {
		rack, known := racks[b.Rack]
		if !known || b.Rack == "" {
			rack, racks[b.Rack] = r.racks, r.racks
			r.racks++
		}
		r.slots[i] = slot{
			id: b.ID, rack: rack, hash: hashID(brokerKind, uint32(b.ID)),
			weight: float64(max(b.Weight, weightMin)),
		}
	}
	return r
}

// find returns the index of a broker in slots, or none.
func (r roster) find(id int32) int {
	low, high := 0, len(r.slots)
	for low < high {
		switch mid := (low + high) / 2; {
		case r.slots[mid].id < id:
			low = mid + 1
		case r.slots[mid].id > id:
			high = mid
		default:
			return mid
		}
	}
	return none
}

// rank holds the criteria that take precedence over the rendezvous score. Ranks compare
// lexicographically, and the lowest wins.
type rank [4]float64

func (a *rank) compare(b *rank) int {
	for i := range a {
		if a[i] < b[i] {
			return -1
		} else if a[i] > b[i] {
			return 1
		}
	}
	return 0
}

// choose returns the index of the broker with the best score among those of the lowest rank, or
// none.
func (r roster) choose(group uint32, rankOf func(slot int) (_ rank, eligible bool)) int {
	c := newContest(hashID(groupKind, group))
	var lowest rank
	for i := range r.slots {
		own, eligible := rankOf(i)
		if !eligible {
			continue
		}
		order := own.compare(&lowest)
		if c.winner == none || order < 0 {
			c, lowest = newContest(c.key), own
		} else if order > 0 {
			continue
		}
		c.enter(i, r.slots[i].hash, r.slots[i].weight)
	}
	return c.winner
}
