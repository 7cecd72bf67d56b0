package vfs

import (
	"errors"
	"fmt"
	"io"
	"unsafe"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"
)

// DirectAlign is what the position, the length and the memory of a direct write are multiples of.
// Disks ask for their block size, 512 or 4096 bytes; the larger one suits all.
const DirectAlign = 4096

// AlignedBuffer returns n zero bytes whose memory suits WriteDirect.
func AlignedBuffer(n int) []byte {
	if n == 0 {
		return nil
	}
	p := make([]byte, n+DirectAlign)
	skip := -int(uintptr(unsafe.Pointer(unsafe.SliceData(p)))) & (DirectAlign - 1)
	return p[skip : skip+n : skip+n]
}

// writeDirectEach writes pieces that follow each other one by one.
func writeDirectEach(f LogFile, pieces [][]byte, off int64) error {
	for _, p := range pieces {
		if err := f.WriteDirect(p, off); err != nil {
			return err
		}
		off += int64(len(p))
	}
	return nil
}

// checkDirect refuses a direct write that a disk would refuse, on every file system alike.
func checkDirect(name string, p []byte, off int64) error {
	memory := int64(uintptr(unsafe.Pointer(unsafe.SliceData(p))))
	if off < 0 || (off|int64(len(p))|memory)&(DirectAlign-1) != 0 {
		return pathError("write", name, fmt.Errorf("direct write of %d bytes at %d: not aligned to"+
			" %d bytes: %w", len(p), off, DirectAlign, unix.EINVAL))
	}
	return nil
}

// Uncached is a file that is read past the page cache where the system can. Its reads reach the
// disk, and evict nothing.
type Uncached struct{ file pebblevfs.File }

// OpenUncached opens a file for such reads.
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
