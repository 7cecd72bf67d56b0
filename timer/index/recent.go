package index

import (
	"bytes"
	"encoding/binary"
	"math"
	"math/bits"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/timer/idfilter"
)

const (
	bucketBytes = 1024
	// An item begins with the lengths of its key (2) and its value (1).
	itemHeaderBytes = 3
)

// recentIDs has the values of the schedule IDs that were last written or read on the node. Changes
// write through it. A deleted ID frees its place, so the open timeouts stay while ended ones go.
// The items are packed into buckets, which gives the garbage collector little to follow.
type recentIDs struct {
	bucketCount int

	lockorder.Mutex[lockorder.Leaf]
	buckets []bucket // nil until the first use
}

// bucket has its items from the oldest to the newest. An empty value means that the ID is absent.
type bucket struct {
	items []byte
	// version counts the changes, so that a reader does not store a value that one has overtaken.
	version uint64
}

// recentKey appends the key of an ID. generation is that of the partition's idFilter.
func recentKey(dst []byte, generation uint64, id string) []byte {
	return append(binary.AppendUvarint(dst, generation), id...)
}

func (r *recentIDs) bucketLocked(key []byte) *bucket {
	if r.buckets == nil {
		r.buckets = make([]bucket, r.bucketCount)
	}
	i, _ := bits.Mul64(idfilter.HashBytes(key), uint64(len(r.buckets)))
	return &r.buckets[i]
}

// get appends the key's value to dst. If it has none, version is for a later call of remember.
func (r *recentIDs) get(dst, key []byte) (value []byte, version uint64, ok bool) {
	r.Lock()
	defer r.Unlock()
	b := r.bucketLocked(key)
	at, end := b.find(key)
	if at == end {
		return dst, b.version, false
	}
	return append(dst, b.items[at+itemHeaderBytes+len(key):end]...), b.version, true
}

// remember stores a value that was read after get had returned version.
func (r *recentIDs) remember(key, value []byte, version uint64) {
	r.Lock()
	defer r.Unlock()
	if b := r.bucketLocked(key); b.version == version {
		b.remove(key)
		b.add(key, value)
	}
}

// change is called after the database has changed a key. An empty value only frees its place.
func (r *recentIDs) change(key, value []byte) {
	r.Lock()
	defer r.Unlock()
	b := r.bucketLocked(key)
	b.version++
	b.remove(key)
	if len(value) > 0 {
		b.add(key, value)
	}
}

func itemBytes(item []byte) (key, all int) {
	key = int(binary.BigEndian.Uint16(item))
	return key, itemHeaderBytes + key + int(item[2])
}

// find returns the range of the key's item, which is empty if there is none.
func (b *bucket) find(key []byte) (at, end int) {
	for ; at < len(b.items); at = end {
		keyBytes, all := itemBytes(b.items[at:])
		if end = at + all; bytes.Equal(b.items[at+itemHeaderBytes:][:keyBytes], key) {
			return at, end
		}
	}
	return 0, 0
}

func (b *bucket) remove(key []byte) {
	if at, end := b.find(key); at < end {
		b.items = append(b.items[:at], b.items[end:]...)
	}
}

// add evicts the oldest items as necessary.
func (b *bucket) add(key, value []byte) {
	size, evicted := itemHeaderBytes+len(key)+len(value), 0
	if size > bucketBytes || len(value) > math.MaxUint8 {
		return
	}
	if n := min(len(b.items)+size, bucketBytes); n > cap(b.items) { // Few IDs take little memory.
		b.items = append(make([]byte, 0, 1<<bits.Len(uint(n-1))), b.items...)
	}
	for len(b.items)-evicted+size > bucketBytes {
		_, all := itemBytes(b.items[evicted:])
		evicted += all
	}
	if evicted > 0 {
		b.items = append(b.items[:0], b.items[evicted:]...)
	}
	b.items = append(binary.BigEndian.AppendUint16(b.items, uint16(len(key))), byte(len(value)))
	b.items = append(append(b.items, key...), value...)
}
