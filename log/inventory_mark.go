package log

import (
	"errors"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// inventoryMark follows the slots of a recovery-point file, where no release reads or writes. It
// says that the data directory has an inventory. A file of its own could be left out of a copy
// together with the inventory.
const inventoryMark = "inventory\n"

// MarkInventory durably adds that mark to the log in dir, which may be open. It reports false if
// the log has no recovery state yet.
func MarkInventory(fs vfs.FS, dir string) (isMarked bool, _ error) {
	hasState, isMarked, err := InspectInventoryMark(fs, dir)
	if !hasState || isMarked {
		return isMarked, err
	}
	f, err := fs.OpenLog(fs.PathJoin(dir, recoveryPointName))
	if err != nil {
		return false, err
	}
	if _, err = f.WriteAt([]byte(inventoryMark), recoveryFileBytes); err == nil {
		err = f.SyncData()
	}
	return err == nil, errors.Join(err, f.Close())
}

// InspectInventoryMark reports whether the log in dir has a recovery-point file of full length, as
// every log has before its first append, and whether MarkInventory has marked it.
func InspectInventoryMark(fs vfs.FS, dir string) (hasState, isMarked bool, _ error) {
	info, err := fs.Stat(fs.PathJoin(dir, recoveryPointName))
	if isNotExist(err) {
		return false, false, nil
	}
	if err != nil {
		return false, false, err
	}
	return info.Size() >= recoveryFileBytes, info.Size() > recoveryFileBytes, nil
}
