package vfs

import (
	"fmt"
	"io"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
)

// ReadFileBytesMax is the largest file that ReadFile reads. ReadFile is meant for small files
// (recovery points, locks, epochs), and a corrupt length must not exhaust memory.
const ReadFileBytesMax = 64 << 20

// FS is a file system. All methods may be called from any goroutine. Errors name the operation and
// the path, and wrap io/fs's ErrNotExist and ErrExist and ENOSPC where these apply.
type FS interface {
	pebblevfs.FS

	// OpenLog opens the file for positional reads and writes. It creates the file when it does not
	// exist (durable after SyncDir) and never truncates it.
	OpenLog(name string) (LogFile, error)
	// SyncDir makes the names in dir durable: files made, renamed and removed there so far.
	SyncDir(dir string) error
	// ReadFile returns the content of a small file. A file larger than ReadFileBytesMax is
	// refused with ErrTooLarge.
	ReadFile(name string) ([]byte, error)
	// WriteFileAtomic replaces the file's content: after a crash at any point the file has either
	// the old or the new content, whole, and once the call has returned without error, the new.
	// It writes name+".tmp" first, so each name must have one writer at a time.
	WriteFileAtomic(name string, data []byte) error
	// Reserves reports whether Allocate guarantees space for later writes in dir. Some file systems
	// reserve nothing, or allocate new blocks even for overwrites.
	Reserves(dir string) (bool, error)
}

// LogFile is an open file for positional access. ReadAt, WriteAt, Size and the syncs may be called
// from several goroutines at once; a sync covers the writes that returned before it was called.
type LogFile interface {
	io.ReaderAt
	io.WriterAt
	// ReadDirect is like ReadAt, but bypasses the page cache where WriteDirect does. It needs the same
	// alignment.
	ReadDirect(p []byte, off int64) (int, error)
	// WriteDirect writes with direct I/O, bypassing the page cache. It falls back to WriteAt if the
	// file system lacks direct I/O or no second file descriptor is available. Position, length and
	// memory must be aligned to DirectAlign; see AlignedBuffer. Like WriteAt, it is coherent with
	// ReadAt and durable after a sync. It must not overlap a concurrent WriteAt.
	WriteDirect(p []byte, off int64) error
	// WriteDirectAll is like WriteDirect for consecutive buffers, in one system call where possible.
	WriteDirectAll(bufs [][]byte, off int64) error
	// Allocate reserves disk space for n bytes at off without changing the length, so that writes
	// there cannot fail on a full disk. It does nothing if the file system cannot reserve space.
	// Truncate frees reservations beyond the new length.
	Allocate(off, n int64) error
	// Truncate sets the length: it cuts the file, or extends it with zeros.
	Truncate(size int64) error
	// SyncData makes the written bytes and the length durable (fdatasync).
	SyncData() error
	// Sync makes the written bytes and all of the file's metadata durable (fsync).
	Sync() error
	// Size returns the length in bytes.
	Size() (int64, error)
	// Close closes the file. It does not sync.
	Close() error
}

// readFile is ReadFile for every FS.
func readFile(fs pebblevfs.FS, name string) ([]byte, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return readAll(f, name, info.Size())
}

// readAll reads an open file of the given size, up to ReadFileBytesMax.
func readAll(f io.Reader, name string, size int64) ([]byte, error) {
	if size > ReadFileBytesMax {
		return nil, fmt.Errorf("read %s: over %d bytes: %w", name, ReadFileBytesMax, ErrTooLarge)
	}
	data, err := io.ReadAll(io.LimitReader(f, ReadFileBytesMax)) // it may be growing
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return data, nil
}
