package index

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/cockroachdb/pebble/v2"
)

// manifestBytes is the size from which Pebble may replace its manifest. It cannot change while the
// database is open. Hundreds of flushes fit into it, and yet one key can fill it.
const manifestBytes = 64 << 10

// sliceFiles is the number of files of the last level that one compaction of Erase rewrites.
const sliceFiles = 8

// Erase removes deleted IDs from the files: those of purged partitions, which have the numbers
// between the ascending ones in used, or else all. It removes no key that has not been deleted.
// Calls must not overlap.
func (ix *Pebble) Erase(ctx context.Context, used []PartitionNumber, all bool) error {
	// A partition leaves used and is purged, and a call may come between the two. Both count.
	deletions := ix.purges.Load() + uint64(used[len(used)-1]) - uint64(len(used))
	if deletions != ix.erasedAt && ix.check() == nil && dbOf(ix).Metrics().Snapshots.Count > 0 {
		return ErrInUse
	}
	if all {
		used = used[len(used)-1:]
	}
	withIDs := []byte{spaceIDs, spaceAux, spaceHistory, spaceRows, spaceHolds, spaceJobs, spaceFacts}
	from := PartitionNumber(1)
	for _, to := range used {
		for _, space := range withIDs {
			if from >= to {
				break
			}
			if err := ix.eraseInSlices(ctx, spaceKey(space, from), spaceKey(space, to)); err != nil {
				return fmt.Errorf("erase deleted IDs: %w", err)
			}
		}
		from = to + 1
	}
	if !all && deletions == ix.erasedAt {
		return nil
	}
	if err := ix.replaceManifest(ctx); err != nil {
		return fmt.Errorf("erase deleted IDs from the manifest: %w", err)
	}
	ix.erasedAt = deletions
	return nil
}

// eraseInSlices bounds each compaction, because Pebble frees its inputs only at the end, and a
// shutdown waits for it.
func (ix *Pebble) eraseInSlices(ctx context.Context, from, to []byte) error {
	if err := ix.check(); err != nil {
		return err
	}
	levels, err := dbOf(ix).SSTables(pebble.WithKeyRangeFilter(from, to))
	if err != nil {
		return err
	}
	for _, end := range sliceEnds(levels[len(levels)-1], to) {
		if err := ix.eraseRange(ctx, from, end); err != nil {
			return err
		}
		from = end
	}
	return nil
}

// sliceEnds divides the ascending files of a level, which all begin below to.
func sliceEnds(files []pebble.SSTableInfo, to []byte) (ends [][]byte) {
	for i := sliceFiles; i < len(files); i += sliceFiles {
		ends = append(ends, files[i].Smallest.UserKey)
	}
	return append(ends, to)
}

// eraseRange rewrites the files that have deleted keys in [from, to).
func (ix *Pebble) eraseRange(ctx context.Context, from, to []byte) error {
	if err := ix.check(); err != nil {
		return err
	}
	if err := dbOf(ix).Compact(ctx, from, to, false); err != nil {
		return err
	}
	// Pebble moves a file down unchanged if nothing is below it, and a tombstone has its key.
	levels, err := dbOf(ix).SSTables(pebble.WithKeyRangeFilter(from, to), pebble.WithProperties())
	hasTombstones := func(t pebble.SSTableInfo) bool { return t.Properties.NumDeletions > 0 }
	if err != nil || !slices.ContainsFunc(slices.Concat(levels[1:]...), hasTombstones) {
		return err
	}
	return ix.forceCompaction(ctx, from, to)
}

// forceCompaction rewrites all files in [from, to), by deleting the range keys there. The index has
// none, so nothing changes, but the deletion overlaps every file.
func (ix *Pebble) forceCompaction(ctx context.Context, from, to []byte) error {
	if err := ix.check(); err != nil {
		return err
	}
	b := dbOf(ix).NewBatch()
	if err := errors.Join(b.RangeKeyDelete(from, to, nil), commit(ix, b)); err != nil {
		return err
	}
	return dbOf(ix).Compact(ctx, from, to, false)
}

// replaceManifest drops the log of former files, which has the first and the last key of each.
// Pebble has no call for that. It starts a new manifest when the old one has manifestBytes, and
// more changes than there are files. Each round adds both, so the number of files bounds the loop.
func (ix *Pebble) replaceManifest(ctx context.Context) error {
	current, filler := &ix.database.manifest, make([]byte, manifestBytes) // below all keyspaces
	for old := current.Load(); current.Load() == old; {
		if err := errors.Join(ctx.Err(), ix.forceCompaction(ctx, filler[1:], filler)); err != nil {
			return err
		}
	}
	// Pebble would keep the previous manifest, but never reads it.
	names, err := ix.fs.List(ix.dir)
	for _, name := range names {
		var number uint64
		if n, _ := fmt.Sscanf(name, "MANIFEST-%d", &number); n == 1 && number < current.Load() {
			failure := ix.fs.Remove(ix.fs.PathJoin(ix.dir, name))
			if !errors.Is(failure, fs.ErrNotExist) {
				err = errors.Join(err, failure)
			}
		}
	}
	return err
}
