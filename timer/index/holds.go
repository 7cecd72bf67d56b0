package index

import (
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// putHolds writes Change.Holds into a batch.
func putHolds(b *pebble.Batch, p PartitionNumber, holds map[string]bool) (err error) {
	if len(holds) == 0 {
		return nil
	}
	k := spaceKey(spaceHolds, p)
	for _, id := range slices.Sorted(maps.Keys(holds)) {
		k = append(k[:spaceKeyBytes], id...)
		if holds[id] {
			err = b.Set(k, nil, nil)
		} else {
			err = b.Delete(k, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ListHolds implements Index.
func (ix *Pebble) ListHolds(p PartitionNumber) (ids []string, _ error) {
	err := ix.scanPairs(spaceKey(spaceHolds, p), endOfSpace(spaceHolds, p), func(k, _ []byte) bool {
		ids = append(ids, string(k))
		return true
	})
	return ids, err
}
