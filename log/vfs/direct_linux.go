package vfs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"
)

// openDirect opens a second descriptor for a file, with O_DIRECT. It returns errNoDirect if the
// file system does not support that.
func openDirect(name string) (*os.File, error) {
	f, err := openPlain(name, unix.O_RDWR|unix.O_DIRECT)
	if errors.Is(err, unix.EINVAL) {
		return nil, errNoDirect
	}
	return f, err
}

// iovMax is the maximum number of buffers per pwritev call (IOV_MAX).
const iovMax = 1024

// writeVector writes bufs consecutively from off with pwritev. Like os.File.WriteAt, it continues
// after a short write.
func writeVector(f *os.File, bufs [][]byte, off int64) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	bufs = slices.Clone(bufs)
	for len(bufs) > 0 {
		var n int
		var writeErr error
		err := raw.Control(func(fd uintptr) {
			n, writeErr = unix.Pwritev(int(fd), bufs[:min(len(bufs), iovMax)], off)
		})
		switch {
		case err != nil:
			return err
		case errors.Is(writeErr, unix.EINTR):
			continue
		case writeErr != nil:
			return pathError("write", f.Name(), writeErr)
		case n == 0:
			return pathError("write", f.Name(), io.ErrShortWrite)
		}
		off += int64(n)
		for n > 0 {
			k := min(n, len(bufs[0]))
			bufs[0], n = bufs[0][k:], n-k
			if len(bufs[0]) == 0 {
				bufs = bufs[1:]
			}
		}
	}
	return nil
}

// allocate reserves space without changing the file's length. It does nothing if the file system
// lacks fallocate, so later writes may find the disk full.
func allocate(fd int, off, n int64) error {
	for {
		err := unix.Fallocate(fd, unix.FALLOC_FL_KEEP_SIZE, off, n)
		switch {
		case errors.Is(err, unix.EINTR):
			continue
		case errors.Is(err, unix.EOPNOTSUPP), errors.Is(err, unix.ENOSYS):
			return nil
		case err != nil:
			return fmt.Errorf("fallocate %d bytes at %d: %w", n, off, err)
		}
		return nil
	}
}

// mapHuge returns one aligned huge page and the larger mapping that contains it, or nil if mmap
// fails. The untouched part of the mapping uses no memory.
func mapHuge() (page, mapping []byte) {
	mapping, err := unix.Mmap(-1, 0, 2*HugeBytes, unix.PROT_READ|unix.PROT_WRITE,
		unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		return nil, nil
	}
	skip := -int(uintptr(unsafe.Pointer(unsafe.SliceData(mapping)))) & (HugeBytes - 1)
	page = mapping[skip : skip+HugeBytes : skip+HugeBytes]
	// Without huge page support this fails, and the mapping uses ordinary pages.
	_ = unix.Madvise(page, unix.MADV_HUGEPAGE)
	return page, mapping
}

// populate faults a page in, and reports whether the kernel could. Unlike a fault in Go code, a
// slow system call does not hold up the garbage collector, and with it every goroutine.
func populate(page []byte) bool { return unix.Madvise(page, unix.MADV_POPULATE_WRITE) == nil }

// discard frees the bytes [from, to) of a huge page, and reports whether it has. The kernel would
// round a range that is not made of its own pages up into bytes that are in use.
func discard(page []byte, from, to int64) bool {
	if (from|to)%int64(unix.Getpagesize()) != 0 {
		return false
	}
	_ = unix.Madvise(page, unix.MADV_NOHUGEPAGE) // The kernel would otherwise fill the gap again.
	return unix.Madvise(page[from:to], unix.MADV_DONTNEED) == nil
}

// unmap releases a mapping from mapHuge, which cannot fail.
func unmap(mapping []byte) { _ = unix.Munmap(mapping) }

// readDirect sets O_DIRECT on a read-only descriptor. It has no effect if the file system rejects
// the flag or needs an alignment other than DirectAlign.
func readDirect(fd uintptr) {
	if _, err := unix.FcntlInt(fd, unix.F_SETFL, unix.O_DIRECT); err != nil {
		return
	}
	if _, err := unix.Pread(int(fd), AlignedBuffer(DirectAlign), 0); errors.Is(err, unix.EINVAL) {
		_, _ = unix.FcntlInt(fd, unix.F_SETFL, 0)
	}
}
