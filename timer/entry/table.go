package entry

import (
	"hash/maphash"
	"math/bits"
)

// Table maps positions to values. Each delivery passes through several tables, which cost less than
// maps and keep the order of the deliveries. The zero value is empty.
type Table[V any] struct {
	items []tableItem[V] // in the order of their addition, unless they fill a gap
	gaps  []uint32       // the numbers of the deleted items
	slots []tableSlot    // a hash table with linear probing, which is at most half full
}

type tableItem[V any] struct {
	position Position
	isLive   bool
	value    V
}

// tableSlot refers to an item by its number, which is its index plus 1. It is free if that is 0.
type tableSlot struct{ hash, number uint32 }

const tableSlotsMin = 8

// tableSeed keeps a producer from choosing offsets that collide. It affects no result and no order.
var tableSeed = maphash.String(maphash.MakeSeed(), "table")

// tableHash gives a group of consecutive offsets consecutive slots, so that the records of a burst
// share their cache lines.
func (p Position) tableHash() uint32 {
	const group, odd1, odd2 = 8, 0x9e3779b97f4a7c15, 0xd6e8feb86659fd93
	offset, rest := uint64(p.Offset), uint64(p.Epoch)<<32|uint64(uint32(p.Occurrence))
	high, low := bits.Mul64(offset/group^tableSeed^rest*odd2, odd1)
	return uint32((high^low)*odd2>>32) + uint32(offset%group)
}

// Len returns the number of values.
func (t *Table[V]) Len() int { return len(t.items) - len(t.gaps) }

// probe returns the slot of p, or else the free slot that it would get. There must be slots.
func (t *Table[V]) probe(p Position, hash uint32) uint32 {
	mask := uint32(len(t.slots) - 1)
	for i := hash & mask; ; i = (i + 1) & mask {
		if s := t.slots[i]; s.number == 0 || s.hash == hash && t.items[s.number-1].position == p {
			return i
		}
	}
}

// Lookup returns the value of p, if there is one.
func (t *Table[V]) Lookup(p Position) (value V, ok bool) {
	if len(t.items) == 0 {
		return value, false
	}
	if number := t.slots[t.probe(p, p.tableHash())].number; number > 0 {
		return t.items[number-1].value, true
	}
	return value, false
}

// Get returns the value of p, or the zero value.
func (t *Table[V]) Get(p Position) V {
	value, _ := t.Lookup(p)
	return value
}

// Set adds or replaces the value of p.
func (t *Table[V]) Set(p Position, value V) {
	if 2*t.Len() >= len(t.slots) {
		t.grow()
	}
	hash := p.tableHash()
	slot := &t.slots[t.probe(p, hash)]
	switch n := len(t.gaps); {
	case slot.number > 0:
	case n > 0:
		*slot, t.gaps = tableSlot{hash, t.gaps[n-1]}, t.gaps[:n-1]
	default:
		t.items = append(t.items, tableItem[V]{})
		*slot = tableSlot{hash, uint32(len(t.items))}
	}
	t.items[slot.number-1] = tableItem[V]{p, true, value}
}

func (t *Table[V]) grow() {
	old := t.slots
	t.slots = make([]tableSlot, max(2*len(old), tableSlotsMin))
	for _, s := range old {
		if s.number > 0 {
			t.slots[t.probe(t.items[s.number-1].position, s.hash)] = s
		}
	}
}

// Delete removes the value of p. It returns that value, or the zero value.
func (t *Table[V]) Delete(p Position) (value V) {
	if len(t.items) == 0 {
		return value
	}
	free, mask := t.probe(p, p.tableHash()), uint32(len(t.slots)-1)
	number := t.slots[free].number
	if number == 0 {
		return value
	}
	value = t.items[number-1].value
	// Move back the following slots whose probes would otherwise end at the free one.
	for i := (free + 1) & mask; t.slots[i].number > 0; i = (i + 1) & mask {
		if (i-t.slots[i].hash)&mask >= (i-free)&mask {
			t.slots[free], free = t.slots[i], i
		}
	}
	t.slots[free], t.items[number-1] = tableSlot{}, tableItem[V]{}
	t.gaps = append(t.gaps, number)
	if t.Len() == 0 {
		t.items, t.gaps = t.items[:0], t.gaps[:0]
	}
	return value
}

// Clear removes all values, and keeps the memory.
func (t *Table[V]) Clear() {
	if len(t.items) > 0 {
		clear(t.items)
		clear(t.slots)
		t.items, t.gaps = t.items[:0], t.gaps[:0]
	}
}

// All iterates over the values. They come in the order of their addition if none was deleted. The
// caller may delete values meanwhile, but must not add any.
func (t *Table[V]) All(yield func(p Position, value V) bool) {
	items := t.items // The last deletion shortens t.items.
	for i := range items {
		if item := &items[i]; item.isLive && !yield(item.position, item.value) {
			return
		}
	}
}
