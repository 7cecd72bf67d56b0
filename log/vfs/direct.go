package vfs

import (
	"errors"
	"fmt"
	"io"
	"unsafe"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// DirectAlign is the required alignment of the position, length and memory of a direct write. Disks
// require their block size, 512 or 4096 bytes, and the larger value satisfies both.
const DirectAlign = 4096

// AlignedBuffer returns n zero bytes that are aligned for WriteDirect.
func AlignedBuffer(n int) []byte {
	if n == 0 {
		return nil
	}
	p := make([]byte, n+DirectAlign)
	skip := -int(uintptr(unsafe.Pointer(unsafe.SliceData(p)))) & (DirectAlign - 1)
	return p[skip : skip+n : skip+n]
}

// writeDirectEach writes bufs consecutively from off, with one WriteDirect each.
func writeDirectEach(f LogFile, bufs [][]byte, off int64) error {
	for _, p := range bufs {
		if err := f.WriteDirect(p, off); err != nil {
			return err
		}
		off += int64(len(p))
	}
	return nil
}

// checkDirect rejects misaligned direct I/O, so that every FS behaves like a real disk.
func checkDirect(name string, p []byte, off int64) error {
	memory := int64(uintptr(unsafe.Pointer(unsafe.SliceData(p))))
	if off < 0 || (off|int64(len(p))|memory)&(DirectAlign-1) != 0 {
		return pathError("access", name, fmt.Errorf("direct I/O of %d bytes at %d: not aligned to"+
			" %d bytes: %w", len(p), off, DirectAlign, unix.EINVAL))
	}
	return nil
}

// Uncached is a file whose reads bypass the page cache where possible. They reach the disk and
// evict no cached pages.
type Uncached struct{ file pebblevfs.File }

// OpenUncached opens a file for reads that bypass the page cache.
func OpenUncached(fs FS, name string) (*Uncached, error) {
	f, err := fs.Open(name, bypassCache{})
	if err != nil {
		return nil, err
	}
	return &Uncached{f}, nil
}

// Read returns n bytes at a position, or fewer if the file ends.
func (u *Uncached) Read(pos, n int64) ([]byte, error) {
	from := pos &^ (DirectAlign - 1)
	p := AlignedBuffer(int((pos + n - from + DirectAlign - 1) &^ (DirectAlign - 1)))
	got, err := u.file.ReadAt(p, from)
	end := min(int64(got), pos+n-from)
	if end < pos+n-from && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return p[min(pos-from, end):end], nil
}

// ReadAt implements io.ReaderAt.
func (u *Uncached) ReadAt(p []byte, pos int64) (int, error) {
	got, err := u.Read(pos, int64(len(p)))
	if err == nil && len(got) < len(p) {
		err = io.EOF
	}
	return copy(p, got), err
}

// Close closes the file.
func (u *Uncached) Close() error { return u.file.Close() }

// bypassCache is the option of Open for an Uncached file.
type bypassCache struct{}

// Apply implements pebblevfs.OpenOption.
func (bypassCache) Apply(f pebblevfs.File) {
	if fd := f.Fd(); fd != pebblevfs.InvalidFd {
		readDirect(fd)
	}
}
