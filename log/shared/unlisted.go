package shared

import (
	"time"

	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/log/space"
)

// This file protects the files that were written without an inventory, as by version 0.4.0. Nothing
// lists their maps, so bytes that have no reference at the start may belong to a map that is away.
// A file with such bytes stays for as long as deleted data may, unless the disk needs the space.

// unlistedRow names the inventory's row with the highest ID of those files.
const unlistedRow = DirName + ":unlisted"

// LastUnlisted returns the highest ID of the files whose maps the inventory may lack, or 0. last is
// the highest ID on disk.
func LastUnlisted(v *inventory.Inventory, last FileID) FileID {
	if v != nil && int64(last) >= v.Number(DirName) {
		return last
	}
	return FileID(v.Number(unlistedRow))
}

// unlisted belongs to the caller of Collect.
type unlisted struct {
	last   FileID
	isKept map[FileID]bool // has each of those files from its first count on
	until  time.Duration   // 0 before the first Collect
}

func (u *unlisted) open(v *inventory.Inventory, last FileID) {
	if u.last = LastUnlisted(v, last); u.last > 0 {
		u.isKept = map[FileID]bool{}
		v.Set(unlistedRow, int64(u.last))
		v.Raise(DirName, int64(last)+1)
	}
}

// keeps is called for each counted file. Bytes that die after the first count have their proof.
func (u *unlisted) keeps(file Usage) bool {
	if _, isKnown := u.isKept[file.ID]; !isKnown && file.ID <= u.last {
		u.isKept[file.ID] = file.dead() > 0
	}
	return u.isKept[file.ID]
}

// expire ends the protection when it is due, and returns the files to count again.
func (u *unlisted) expire(o *Options, now time.Duration) Span {
	if u.until == 0 {
		u.until = now + deadTimeMax
	}
	if u.last == 0 || now < u.until && (o.Reserve == nil || o.Reserve.Level() == space.Ample) {
		return Span{}
	}
	o.Inventory.Set(unlistedRow)
	*u = unlisted{}
	return allFiles
}
