package index

import "strings"

// This file has the queries for operators and metrics.

// ListIDs implements Index.
func (ix *Pebble) ListIDs(
	p PartitionNumber, prefix, from string, limit int,
) (ids []string, err error) {
	if limit <= 0 {
		return nil, ix.check()
	}
	err = ix.ScanIDs(p, prefix, from, func(m IDMapping) bool {
		if m.Ended == "" {
			ids = append(ids, m.ID)
		}
		return len(ids) < limit
	})
	return ids, err
}

// ScanIDs implements Index.
func (ix *Pebble) ScanIDs(p PartitionNumber, prefix, from string, fn func(IDMapping) bool) error {
	var bad error
	lower := appendIDKey(nil, p, max(prefix, from))
	err := ix.scanPairs(lower, endOfSpace(spaceIDs, p), func(k, v []byte) bool {
		var m IDMapping
		m, bad = mappingOf(string(k), v)
		return bad == nil && strings.HasPrefix(m.ID, prefix) && fn(m)
	})
	if err == nil {
		err = ix.handleError("scan schedule IDs", bad)
	}
	return err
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
