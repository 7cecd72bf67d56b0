package index

import "github.com/cockroachdb/pebble/v2"

// Drop deletes everything of the partition but its annex.
func (ix *Pebble) Drop(p PartitionNumber) error {
	ix.names.drop(p)
	return ix.dropUsed(p, spaceApplied, spaceEntries, spaceNames, spacePlaces)
}

// Purge deletes everything of a partition that is gone, with its annex. It reads nothing, so many
// in a row are cheap; the caller flushes behind them.
func (ix *Pebble) Purge(p PartitionNumber) error {
	if err := ix.check(); err != nil {
		return err
	}
	ix.names.drop(p)
	return ix.drop(p, spaceApplied, spaceEntries, spaceNames, spacePlaces, spaceAnnex)
}

// dropUsed deletes those of the spaces that have a key of the partition. After each deletion of a
// range, Pebble's next read sorts all such deletions in the memtable again. Every new schedule
// begins with a drop and a read, so thousands of them would cost the square of their number.
func (ix *Pebble) dropUsed(p PartitionNumber, spaces ...byte) error {
	if err := ix.check(); err != nil {
		return err
	}
	var used []byte
	for _, space := range spaces {
		it, err := ix.db.NewIter(&pebble.IterOptions{
			LowerBound: spaceKey(space, p), UpperBound: endOfSpace(space, p),
		})
		if err != nil {
			return ix.judge("drop", err)
		}
		if it.First() {
			used = append(used, space)
		}
		if err := it.Close(); err != nil {
			return ix.judge("drop", err)
		}
	}
	if len(used) == 0 {
		return nil
	}
	return ix.drop(p, used...)
}

// drop deletes the partition's part of the spaces in one change.
func (ix *Pebble) drop(p PartitionNumber, spaces ...byte) error {
	b := ix.db.NewBatch()
	for _, space := range spaces {
		if err := b.DeleteRange(spaceKey(space, p), endOfSpace(space, p), nil); err != nil {
			return ix.judge("drop", err)
		}
	}
	return ix.judge("drop", ix.commit(b))
}
