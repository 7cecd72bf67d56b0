package placement

import (
	"cmp"
	"slices"
)

// Broker is one that may be given groups.
type Broker struct {
	ID     int32
	Rack   string // "" is a rack of its own for each such broker
	Weight int32  // 100 is usual; less than 1 counts as 1
}

const weightMin = 1

// roster is the brokers in the order of their ids, so that the caller's order decides nothing.
type roster struct {
	seats []seat
	racks int
}

type seat struct {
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
	r := roster{seats: make([]seat, len(sorted))}
	racks := map[string]int{}
	for i, b := range sorted {
		rack, known := racks[b.Rack]
		if !known || b.Rack == "" {
			rack, racks[b.Rack] = r.racks, r.racks
			r.racks++
		}
		r.seats[i] = seat{
			id: b.ID, rack: rack, hash: hashID(brokerKind, uint32(b.ID)),
			weight: float64(max(b.Weight, weightMin)),
		}
	}
	return r
}

// find returns the seat of a broker, or nobody.
func (r roster) find(id int32) int {
	low, high := 0, len(r.seats)
	for low < high {
		switch mid := (low + high) / 2; {
		case r.seats[mid].id < id:
			low = mid + 1
		case r.seats[mid].id > id:
			high = mid
		default:
			return mid
		}
	}
	return nobody
}

// rank is what counts before the score: the lowest wins, and an earlier place outweighs later ones.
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

// choose returns the seat with the best score among those of the lowest rank, or nobody.
func (r roster) choose(group uint32, rankOf func(seat int) (_ rank, eligible bool)) int {
	c := newContest(hashID(groupKind, group))
	var lowest rank
	for i := range r.seats {
		own, eligible := rankOf(i)
		if !eligible {
			continue
		}
		order := own.compare(&lowest)
		if c.winner == nobody || order < 0 {
			c, lowest = newContest(c.key), own
		} else if order > 0 {
			continue
		}
		c.enter(i, r.seats[i].hash, r.seats[i].weight)
	}
	return c.winner
}
