package shared

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/log/space"
)

// This file protects the files that were written without an inventory, as by version 0.4.0. Nothing
// lists their maps, so bytes that have no reference at the start may belong to a map that is away.
// A file with such bytes stays until the operator declares the directory complete.

// unlistedRow names the inventory's row with the highest ID of those files.
const unlistedRow = DirName + ":unlisted"

// completeName is the file in DirName that the operator creates.
const completeName = "complete"

// LastUnlisted returns the highest ID of the files whose maps the inventory may lack, or 0. last is
// the highest ID on disk.
func LastUnlisted(v *inventory.Inventory, last FileID) FileID {
	if v != nil && int64(last) >= v.Number(DirName) {
		return last
	}
	return FileID(v.Number(unlistedRow))
}

// unlisted belongs to the caller of Collect, except for isOverdue.
type unlisted struct {
	last      FileID
	isKept    map[FileID]bool // has each of those files from its first count on
	keepsAny  bool
	warnAt    time.Duration // 0 before the first Collect
	isOverdue atomic.Bool
}

func (u *unlisted) open(v *inventory.Inventory, last FileID) {
	u.last = LastUnlisted(v, last)
	if u.last > 0 {
		u.isKept = map[FileID]bool{}
		v.Set(unlistedRow, int64(u.last))
		v.Raise(DirName, int64(last)+1)
	}
}

// keeps is called for each counted file. Bytes that die after the first count have their proof.
func (u *unlisted) keeps(file Usage) bool {
	if _, isKnown := u.isKept[file.ID]; !isKnown && file.ID <= u.last {
		u.isKept[file.ID] = file.dead() > 0
		u.keepsAny = u.keepsAny || u.isKept[file.ID]
	}
	return u.isKept[file.ID]
}

// reviewUnlisted ends the protection once nothing can be lost by it. It follows a successful count.
func (s *Store) reviewUnlisted(now time.Duration) {
	u, o := &s.counted.unlisted, &s.o
	if u.last == 0 || s.counted.isWaiting {
		return
	}
	if u.warnAt == 0 {
		u.warnAt = now + deadTimeMax
	}
	// Removing the file keeps it from applying to a later upgrade.
	isComplete := o.FS.Remove(o.FS.PathJoin(s.dir, completeName)) == nil
	if u.keepsAny && !isComplete && (o.IsReplicated == nil || !o.IsReplicated()) {
		u.isOverdue.Store(now >= u.warnAt || o.Reserve != nil && o.Reserve.Level() != space.Ample)
		return
	}
	o.Inventory.Set(unlistedRow)
	o.Inventory.Save()
	u.last, u.isKept = 0, nil
	u.isOverdue.Store(false)
	s.markStale(allFiles)
}

// Problem returns what the operator must do before deleted data can leave the shared files, or nil.
func (s *Store) Problem() error {
	if !s.counted.unlisted.isOverdue.Load() {
		return nil
	}
	return fmt.Errorf("shared files of an earlier version have bytes that no partition refers to; "+
		"if no file of the data directory has been moved away or replaced, free them with: touch %s",
		s.o.FS.PathJoin(s.dir, completeName))
}
