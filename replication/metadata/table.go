package metadata

import (
	"hash/maphash"
	"iter"
	"maps"
)

// tableParts is into how many maps a table is cut.
const tableParts = 128

var tableSeed = maphash.MakeSeed()

// table is a map of which a changed copy shares nearly all with the original. A look costs little
// more than one into a map, which each batch pays. The zero value is empty.
type table[K comparable, V any] struct{ parts *[tableParts]map[K]V }

func partOf[K comparable](key K) uint64 { return maphash.Comparable(tableSeed, key) % tableParts }

// get returns the zero value for a key that is not there.
func (t table[K, V]) get(key K) (value V) {
	if t.parts == nil {
		return value
	}
	return t.parts[partOf(key)][key]
}

func (t table[K, V]) with(key K, value V) table[K, V] {
	next, part := t.copyFor(key)
	part[key] = value
	return next
}

func (t table[K, V]) without(key K) table[K, V] {
	next, part := t.copyFor(key)
	delete(part, key)
	return next
}

// copyFor returns a copy, and its own map for a key.
func (t table[K, V]) copyFor(key K) (table[K, V], map[K]V) {
	parts, i := new([tableParts]map[K]V), partOf(key)
	if t.parts != nil {
		*parts = *t.parts
	}
	if parts[i] = maps.Clone(parts[i]); parts[i] == nil {
		parts[i] = map[K]V{}
	}
	return table[K, V]{parts}, parts[i]
}

// values yields them in no order.
func (t table[K, V]) values() iter.Seq[V] {
	return func(yield func(V) bool) {
		for i := 0; t.parts != nil && i < tableParts; i++ {
			for _, value := range t.parts[i] {
				if !yield(value) {
					return
				}
			}
		}
	}
}
