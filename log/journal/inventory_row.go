package journal

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
)

// InventoryRow names the journal's row in the inventory. It has the highest generation, and then
// the slot and the generation of each file that may hold unreleased records. A scan cannot notice
// that the newest of those is missing.
const InventoryRow = "journal"

// usedFilesLocked returns the slot and the generation of each file that is not free.
func (j *Journal) usedFilesLocked() (pairs []int64) {
	for _, f := range j.mu.files {
		if !slices.Contains(j.mu.free, f) {
			pairs = append(pairs, int64(f.slot), int64(f.header.generation))
		}
	}
	return pairs
}

func (o *Options) saveRow(generation uint64, pairs ...int64) {
	o.Inventory.Set(InventoryRow, append([]int64{int64(generation)}, pairs...)...)
	o.Inventory.Save()
}

// Check returns ErrMissing if the inventory names a file that is missing or outdated. It also
// reports whether the journal was closed cleanly, or has no files. It writes nothing.
func Check(o Options) (isClean bool, err error) {
	files, err := inspectFiles(&o)
	defer func() { _ = closeAll(files) }() // They were only read.
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	clean, isValid, err := o.loadClean()
	if err != nil {
		return false, err
	}
	found, newest := map[int64]int64{}, int64(0)
	for _, f := range files {
		found[int64(f.slot)] = int64(f.header.generation)
		newest = max(newest, int64(f.header.generation))
	}
	row, noted := o.Inventory.Get(InventoryRow), o.Inventory.Number(InventoryRow)
	if isValid && int64(clean.generation) >= max(newest, noted) {
		return true, nil
	}
	// A later generation means that the row is behind, and that files may have been pruned since.
	for i := 1; i+1 < len(row) && newest <= noted; i += 2 {
		if found[row[i]] < row[i+1] {
			return false, fmt.Errorf("%s %w", o.FS.PathJoin(o.Dir, fileName(uint32(row[i]))), ErrMissing)
		}
	}
	return len(files) == 0, nil
}
