package index

import (
	"strings"

	"github.com/cockroachdb/pebble/v2"

	"github.com/chronosdb/chronosdb/timer/entry"
)

// What operators and metrics ask the index for, beside the schedules.

// Names returns at most limit ids that begin with prefix and are not below from, in their order.
func (ix *Pebble) Names(
	p PartitionNumber, prefix, from string, limit int,
) (ids []string, err error) {
	if err := ix.check(); err != nil {
		return nil, err
	}
	lower := appendNameKey(nil, p, max(prefix, from))
	upper := endOfSpace(spaceNames, p)
	it, err := ix.db.NewIter(&pebble.IterOptions{LowerBound: lower, UpperBound: upper})
	if err != nil {
		return nil, ix.judge("scan names", err)
	}
	for ok := it.First(); ok && len(ids) < limit; ok = it.Next() {
		id := string(it.Key()[spaceKeyBytes:])
		if !strings.HasPrefix(id, prefix) {
			break
		}
		ids = append(ids, id)
	}
	return ids, ix.judge("scan names", it.Close())
}

// EntryBytes estimates how much of the index's files the entries in [from, to) take, without a look
// at them. What is not in files yet counts nothing.
func (ix *Pebble) EntryBytes(p PartitionNumber, from, to entry.Key) (uint64, error) {
	if err := ix.check(); err != nil {
		return 0, err
	}
	n, err := ix.db.EstimateDiskUsage(appendEntryKey(nil, p, from), appendEntryKey(nil, p, to))
	return n, ix.judge("estimate", err)
}

// DiskBytes returns how much disk space the index takes.
func (ix *Pebble) DiskBytes() int64 {
	if ix.check() != nil {
		return 0
	}
	return int64(ix.db.Metrics().DiskSpaceUsage())
}
