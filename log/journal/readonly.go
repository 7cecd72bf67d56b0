package journal

import (
	"fmt"
	"io/fs"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
)

// readOnly adapts a file opened for reading to vfs.LogFile. Readers avoid OpenLog, because it would
// create a missing file.
type readOnly struct{ pebblevfs.File }

func (r readOnly) Size() (int64, error) {
	info, err := r.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (r readOnly) ReadDirect(p []byte, off int64) (int, error) { return r.ReadAt(p, off) }

func (r readOnly) reject(what string) error {
	return fmt.Errorf("%s of a read-only file: %w", what, fs.ErrPermission)
}

func (r readOnly) WriteAt([]byte, int64) (int, error)   { return 0, r.reject("write") }
func (r readOnly) WriteDirect([]byte, int64) error      { return r.reject("write") }
func (r readOnly) WriteDirectAll([][]byte, int64) error { return r.reject("write") }
func (r readOnly) Allocate(int64, int64) error          { return r.reject("allocation") }
func (r readOnly) Truncate(int64) error                 { return r.reject("truncation") }
