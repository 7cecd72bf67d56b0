package index

import "github.com/cockroachdb/pebble/v2"

// Drop deletes all data of the partition except its auxiliary keyspaces.
func (ix *Pebble) Drop(p PartitionNumber) error {
	err := ix.Summary(p).reset(func() error {
		return ix.dropUsed(p, spaceApplied, spaceEntries, spaceIDs, spaceOverrides, spaceSummary,
			spaceHistory, spaceRows, spaceHolds, spaceFacts)
	})
	if err == nil {
		ix.filters.empty(p)
	}
	return err
}

// Purge deletes all data of a deleted partition, including its auxiliary keyspaces. It does no
// reads, so many consecutive calls are cheap. The caller flushes afterwards.
func (ix *Pebble) Purge(p PartitionNumber) error {
	if err := ix.check(); err != nil {
		return err
	}
	ix.filters.drop(p)
	ix.summaries.remove(p)
	defer ix.purges.Add(1)
	return ix.drop(p, spaceApplied, spaceEntries, spaceIDs, spaceOverrides, spaceAux, spaceSummary,
		spaceHistory, spaceRows, spaceHolds, spaceJobs, spaceFacts)
}

// dropUsed deletes the partition's keys in the given keyspaces, skipping empty ones. After each
// range deletion, Pebble's next read re-sorts all range tombstones in the memtable. Every new
// schedule starts with a drop and a read, so the cost would be quadratic in the number of
// partitions.
func (ix *Pebble) dropUsed(p PartitionNumber, spaces ...byte) error {
	if err := ix.check(); err != nil {
		return err
	}
	var used []byte
	for _, space := range spaces {
		it, err := dbOf(ix).NewIter(&pebble.IterOptions{
			LowerBound: spaceKey(space, p), UpperBound: endOfSpace(space, p),
		})
		if err != nil {
			return ix.handleError("drop", err)
		}
		if it.First() {
			used = append(used, space)
		}
		if err := it.Close(); err != nil {
			return ix.handleError("drop", err)
		}
	}
	if len(used) == 0 {
		return nil
	}
	return ix.drop(p, used...)
}

// drop atomically deletes the partition's keys in the given keyspaces.
func (ix *Pebble) drop(p PartitionNumber, spaces ...byte) error {
	b := dbOf(ix).NewBatch()
	for _, space := range spaces {
		if err := b.DeleteRange(spaceKey(space, p), endOfSpace(space, p), nil); err != nil {
			return ix.handleError("drop", err)
		}
	}
	return ix.handleError("drop", commit(ix, b))
}
