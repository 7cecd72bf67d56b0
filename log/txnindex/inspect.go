package txnindex

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// Inspect calls fn for the entries of an index file up to the one with marker offset end-1, which
// must exist. If end is 0, it visits all entries. It writes nothing and needs no lock, so a server
// may append meanwhile. Defects of the file are reported as ErrCorrupt.
func Inspect(fsys vfs.FS, path string, end batch.Offset, fn func(t Txn) error) error {
	f, err := openFile(fsys, path)
	if err != nil {
		return err
	}
	entries := f.entries
	if end > 0 {
		if entries, err = f.search(f.entries, end); err != nil {
			return errors.Join(err, f.Close())
		}
	}
	last, failed := batch.NoOffset, error(nil)
	err = f.each(0, entries, func(txns []Txn) bool {
		for _, t := range txns {
			if t.Marker <= last {
				failed = fmt.Errorf("%w: the marker at offset %d comes after one at %d", ErrCorrupt, t.Marker,
					last)
			} else {
				failed = fn(t)
			}
			if last = t.Marker; failed != nil {
				return false
			}
		}
		return true
	})
	if err = errors.Join(err, failed, f.Close()); err == nil && end > 0 && last != end-1 {
		err = fmt.Errorf("%w: it has no marker at offset %d", ErrCorrupt, end-1)
	}
	return err
}
