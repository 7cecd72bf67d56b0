package index

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// A stamp is a number that the index and the inventory of its data directory share. An index with
// another stamp was built from other logs, or is so old that they no longer have what it lacks.
const (
	// stampFile has the previous stamp too, because it is written before the inventory.
	stampFile, stampText = "STAMP", "%d %d\n"
	stampRow             = "index"
)

// IsForeign reports whether dir has an index that does not belong to the inventory.
func IsForeign(fsys vfs.FS, dir string, v *inventory.Inventory) bool {
	want := v.Number(stampRow)
	if _, err := fsys.Stat(dir); want == 0 || errors.Is(err, fs.ErrNotExist) {
		return false
	}
	previous, current, err := readStamps(fsys, dir)
	return err != nil || want != previous && want != current
}

// HasStamp reports whether the index in dir has had an inventory, which is written first.
func HasStamp(fsys vfs.FS, dir string) bool {
	_, err := fsys.Stat(fsys.PathJoin(dir, stampFile))
	return err == nil
}

// HasNewestStamp reports whether the inventory has the row of the latest Restamp.
func HasNewestStamp(fsys vfs.FS, dir string, v *inventory.Inventory) bool {
	_, current, err := readStamps(fsys, dir)
	return err == nil && current == v.Number(stampRow)
}

func readStamps(fsys vfs.FS, dir string) (previous, current int64, _ error) {
	text, err := fsys.ReadFile(fsys.PathJoin(dir, stampFile))
	if err == nil {
		_, err = fmt.Sscanf(string(text), stampText, &previous, &current)
	}
	return previous, current, err
}

// RequestRebuild makes the next Open wipe the index in dir, if there is one.
func RequestRebuild(fsys vfs.FS, dir string) error {
	err := fsys.WriteFileAtomic(fsys.PathJoin(dir, rebuildFile), nil)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("request the rebuild of schedule index %s: %w", dir, err)
	}
	return nil
}

// Restamp makes all earlier copies of the index foreign. now keeps the stamps of different
// directories apart. After a failure, the previous stamp remains valid.
func (ix *Pebble) Restamp(v *inventory.Inventory, now int64) {
	if v.Sync() != nil {
		return
	}
	previous := v.Number(stampRow)
	next := max(previous+1, now)
	text := fmt.Appendf(nil, stampText, previous, next)
	if ix.fs.WriteFileAtomic(ix.fs.PathJoin(ix.dir, stampFile), text) == nil {
		v.Set(stampRow, next)
		v.Save()
	}
}
