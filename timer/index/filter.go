package index

import (
	"errors"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
)

// filterBits is how many bits the filter of a file has for a key: one look-up in a hundred
// then reads a block for nothing.
const filterBits = 10

// fileFilter tells for each file of the index which keys it does not have. Most ids are new when
// they are looked up, and random ones would each cost a block of every level. Entries are read in
// ranges, and so are not in the filter.
type fileFilter struct{ bloom.FilterPolicy }

// Name is stored in the files: Pebble ignores a filter of another name.
func (fileFilter) Name() string { return "chronos.lookup.1" }

// MayContain is Pebble's question before it looks for a key in a file.
func (f fileFilter) MayContain(t pebble.FilterType, filter, key []byte) bool {
	return isUnfiltered(key) || f.FilterPolicy.MayContain(t, filter, key)
}

// NewWriter makes the filter of a new file.
func (f fileFilter) NewWriter(t pebble.FilterType) pebble.FilterWriter {
	return fileFilterWriter{f.FilterPolicy.NewWriter(t)}
}

type fileFilterWriter struct{ pebble.FilterWriter }

// AddKey is Pebble's call for each key of the file.
func (w fileFilterWriter) AddKey(key []byte) {
	if !isUnfiltered(key) {
		w.FilterWriter.AddKey(key)
	}
}

func isUnfiltered(key []byte) bool { return len(key) > 0 && key[0] == spaceEntries }

// find is get for a key that is usually not there. It asks the filters of the lowest level as well,
// where nearly all keys are; Pebble's Get does not.
func (ix *Pebble) find(k []byte, fn func(v []byte) error) error {
	return ix.findIn(ix.db, k, fn)
}

// findIn is find in the database or a snapshot of it.
func (ix *Pebble) findIn(r pebble.Reader, k []byte, fn func(v []byte) error) error {
	it, err := r.NewIter(&pebble.IterOptions{UseL6Filters: true})
	if err != nil {
		return ix.judge("look up", err)
	}
	// To Pebble's default order a prefix is a whole key.
	if it.SeekPrefixGE(k) {
		var v []byte
		if v, err = it.ValueAndErr(); err == nil {
			err = fn(v)
		}
	}
	return ix.judge("look up", errors.Join(err, it.Close()))
}
