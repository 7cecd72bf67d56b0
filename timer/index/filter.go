package index

import (
	"errors"
	"runtime"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
)

// filterBits is the number of Bloom filter bits per key, which gives about 1% false positives.
const filterBits = 10

// fileFilter is the Bloom filter policy of the index's sstables. Most IDs that are looked up are
// new, and without a filter each random ID would cost a block read per level. Entries are read in
// ranges, so they are left out of the filter.
type fileFilter struct{ bloom.FilterPolicy }

// Name is stored in the files: Pebble ignores a filter of another name.
func (fileFilter) Name() string { return "chronos.lookup.1" }

// MayContain implements pebble.FilterPolicy.
func (f fileFilter) MayContain(t pebble.FilterType, filter, key []byte) bool {
	return isUnfiltered(key) || f.FilterPolicy.MayContain(t, filter, key)
}

// NewWriter implements pebble.FilterPolicy.
func (f fileFilter) NewWriter(t pebble.FilterType) pebble.FilterWriter {
	return &fileFilterWriter{FilterWriter: f.FilterPolicy.NewWriter(t)}
}

type fileFilterWriter struct {
	pebble.FilterWriter
	keys int
}

// yieldKeys is the number of keys that a flush or compaction writes in about a millisecond.
const yieldKeys = 1024

// AddKey adds a key to the filter unless it is an entry key. It is our only code that a flush or
// compaction calls regularly, so it also yields the CPU, which they would hold for 10 to 20 ms.
func (w *fileFilterWriter) AddKey(key []byte) {
	w.keys++
	if w.keys%yieldKeys == 0 {
		runtime.Gosched()
	}
	if !isUnfiltered(key) {
		w.FilterWriter.AddKey(key)
	}
}

func isUnfiltered(key []byte) bool { return len(key) > 0 && key[0] == spaceEntries }

// find is like get, but faster for keys that are usually absent. Unlike Pebble's Get, it also uses
// the filters of the lowest level, which holds nearly all keys.
func (ix *Pebble) find(k []byte, fn func(v []byte) error) error {
	return findIn(ix, dbOf(ix), k, fn)
}

// findIn runs find on the database or a snapshot.
func findIn(ix *Pebble, r pebble.Reader, k []byte, fn func(v []byte) error) error {
	ix.reads.Add(1)
	it, err := r.NewIter(&pebble.IterOptions{UseL6Filters: true})
	if err != nil {
		return ix.handleError("look up", err)
	}
	// With Pebble's default comparer, the prefix is the whole key.
	if it.SeekPrefixGE(k) {
		var v []byte
		if v, err = it.ValueAndErr(); err == nil {
			err = fn(v)
		}
	}
	return ix.handleError("look up", errors.Join(err, it.Close()))
}
