package metadata

import (
	"hash/maphash"
	"iter"
	"maps"
)

// tableShards is the number of maps in a table.
const tableShards = 128

var tableSeed = maphash.MakeSeed()

// table is a copy-on-write map. It is sharded, so a change copies only one shard. A lookup, which
// every produced batch needs, costs little more than in a plain map. The zero value is empty.
type table[K comparable, V any] struct{ shards *[tableShards]map[K]V }

func shardOf[K comparable](key K) uint64 { return maphash.Comparable(tableSeed, key) % tableShards }

// get returns the zero value for a key that is not there.
func (t table[K, V]) get(key K) (value V) {
	if t.shards == nil {
		return value
	}
	return t.shards[shardOf(key)][key]
}

func (t table[K, V]) with(key K, value V) table[K, V] {
	next, shard := t.copyFor(key)
	shard[key] = value
	return next
}

func (t table[K, V]) without(key K) table[K, V] {
	next, shard := t.copyFor(key)
	delete(shard, key)
	return next
}

// copyFor returns a copy of the table, and that copy's private shard for key.
func (t table[K, V]) copyFor(key K) (table[K, V], map[K]V) {
	shards, i := new([tableShards]map[K]V), shardOf(key)
	if t.shards != nil {
		*shards = *t.shards
	}
	shards[i] = maps.Clone(shards[i])
	if shards[i] == nil {
		shards[i] = map[K]V{}
	}
	return table[K, V]{shards}, shards[i]
}

// values yields the values in arbitrary order.
func (t table[K, V]) values() iter.Seq[V] {
	return func(yield func(V) bool) {
		for i := 0; t.shards != nil && i < tableShards; i++ {
			for _, value := range t.shards[i] {
				if !yield(value) {
					return
				}
			}
		}
	}
}

func (t table[K, V]) len() (n int) {
	for i := 0; t.shards != nil && i < tableShards; i++ {
		n += len(t.shards[i])
	}
	return n
}
