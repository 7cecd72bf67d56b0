package index

import (
	"strings"

	"github.com/cockroachdb/pebble/v2"
)

// This file has the queries for operators and metrics.

// ListIDs implements Index.
func (ix *Pebble) ListIDs(
	p PartitionNumber, prefix, from string, limit int,
) (ids []string, err error) {
	if err := ix.check(); err != nil {
		return nil, err
	}
	lower := appendIDKey(nil, p, max(prefix, from))
	upper := endOfSpace(spaceIDs, p)
	it, err := dbOf(ix).NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return nil, ix.handleError("scan schedule IDs", err)
	}
	for ok := it.First(); ok && len(ids) < limit; ok = it.Next() {
		id := string(it.Key()[spaceKeyBytes:])
		if !strings.HasPrefix(id, prefix) {
			break
		}
		ids = append(ids, id)
	}
	return ids, ix.handleError("scan schedule IDs", it.Close())
}

// DiskBytes returns how much disk space the index takes.
func (ix *Pebble) DiskBytes() int64 {
	if ix.check() != nil {
		return 0
	}
	return int64(dbOf(ix).Metrics().DiskSpaceUsage())
}

// Reads returns the number of searches for a single key since Open.
func (ix *Pebble) Reads() int64 { return ix.reads.Load() }
