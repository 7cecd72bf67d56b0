package index

import (
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// Hold is the stored mark of a schedule ID.
type Hold uint8

// These values are stored in the index, except for NotHeld.
const (
	NotHeld Hold = iota
	Held
	Unmerged
	// HasEnded is the mark of the ID EndedMark while Applied.Ended is positive. It survives a rebuild
	// by version 0.5.0, which drops the ended records but does not know this keyspace.
	HasEnded
)

// EndedMark is no valid schedule ID.
const EndedMark = ""

// putHolds writes Change.Holds into a batch.
func putHolds(b *pebble.Batch, p PartitionNumber, holds map[string]Hold) (err error) {
	if len(holds) == 0 {
		return nil
	}
	k := spaceKey(spaceHolds, p)
	for _, id := range slices.Sorted(maps.Keys(holds)) {
		k = append(k[:spaceKeyBytes], id...)
		if holds[id] != NotHeld {
			err = b.Set(k, []byte{byte(holds[id])}, nil)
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
func (ix *Pebble) ListHolds(p PartitionNumber) (map[string]Hold, error) {
	all := map[string]Hold{}
	err := ix.scanPairs(spaceKey(spaceHolds, p), endOfSpace(spaceHolds, p), func(k, v []byte) bool {
		all[string(k)] = Held
		if len(v) > 0 {
			all[string(k)] = Hold(v[0])
		}
		return true
	})
	return all, err
}
