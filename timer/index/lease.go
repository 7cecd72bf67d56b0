package index

import (
	"errors"
	"io"
	"io/fs"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// errRevoked is returned by the file operations of an abandoned database.
var errRevoked = errors.New("the database was abandoned")

// lease gives one database revocable access to the file system. Pebble's goroutines cannot be
// stopped from outside, and some may block forever. Revoking the lease cuts them off, so that a new
// database can use the same directory. lease does not embed the file system, so no operation can
// bypass the check.
type lease struct {
	inner vfs.FS

	mu struct {
		// Each operation holds the read lock, and revoke holds the write lock.
		lockorder.RWMutex[lockorder.IndexLease]
		revoked bool
	}
	files struct { // held only briefly
		lockorder.Mutex[lockorder.Files]
		open map[*leasedFile]struct{} // at most filesMax plus the files being written
	}
}

func newLease(inner vfs.FS) *lease {
	l := &lease{inner: inner}
	l.files.open = make(map[*leasedFile]struct{})
	return l
}

// revoke waits for the running operations, closes all files, and makes every later operation fail.
func (l *lease) revoke() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.revoked = true
	l.files.Lock()
	defer l.files.Unlock()
	for f := range l.files.open {
		_ = f.file.Close() // The abandoned database's output is not needed.
	}
	clear(l.files.open)
}

// enter starts an operation. If it succeeds, the caller must call exit.
func (l *lease) enter() error {
	l.mu.RLock()
	if l.mu.revoked {
		l.mu.RUnlock()
		return errRevoked
	}
	return nil
}

func (l *lease) exit() { l.mu.RUnlock() }

// do runs one operation.
func (l *lease) do(op func() error) error {
	if err := l.enter(); err != nil {
		return err
	}
	defer l.exit()
	return op()
}

// openFile runs an operation that opens a file.
func (l *lease) openFile(open func() (pebblevfs.File, error)) (pebblevfs.File, error) {
	if err := l.enter(); err != nil {
		return nil, err
	}
	defer l.exit()
	file, err := open()
	if err != nil {
		return nil, err // Do not wrap a nil file, because Pebble closes every non-nil file.
	}
	f := &leasedFile{lease: l, file: file}
	l.files.Lock()
	defer l.files.Unlock()
	l.files.open[f] = struct{}{}
	return f, nil
}

// Create implements FS.Create.
func (l *lease) Create(
	name string, c pebblevfs.DiskWriteCategory,
) (pebblevfs.File, error) {
	return l.openFile(func() (pebblevfs.File, error) { return l.inner.Create(name, c) })
}

// Link implements FS.Link.
func (l *lease) Link(from, to string) error {
	return l.do(func() error { return l.inner.Link(from, to) })
}

// Open implements FS.Open.
func (l *lease) Open(name string, opts ...pebblevfs.OpenOption) (pebblevfs.File, error) {
	return l.openFile(func() (pebblevfs.File, error) { return l.inner.Open(name, opts...) })
}

// OpenReadWrite implements FS.OpenReadWrite.
func (l *lease) OpenReadWrite(
	name string, c pebblevfs.DiskWriteCategory, opts ...pebblevfs.OpenOption,
) (pebblevfs.File, error) {
	return l.openFile(func() (pebblevfs.File, error) {
		return l.inner.OpenReadWrite(name, c, opts...)
	})
}

// OpenDir implements FS.OpenDir.
func (l *lease) OpenDir(name string) (pebblevfs.File, error) {
	return l.openFile(func() (pebblevfs.File, error) { return l.inner.OpenDir(name) })
}

// Remove implements FS.Remove.
func (l *lease) Remove(name string) error {
	return l.do(func() error { return l.inner.Remove(name) })
}

// RemoveAll implements FS.RemoveAll.
func (l *lease) RemoveAll(name string) error {
	return l.do(func() error { return l.inner.RemoveAll(name) })
}

// Rename implements FS.Rename.
func (l *lease) Rename(from, to string) error {
	return l.do(func() error { return l.inner.Rename(from, to) })
}

// ReuseForWrite implements FS.ReuseForWrite.
func (l *lease) ReuseForWrite(
	from, to string, c pebblevfs.DiskWriteCategory,
) (pebblevfs.File, error) {
	return l.openFile(func() (pebblevfs.File, error) { return l.inner.ReuseForWrite(from, to, c) })
}

// MkdirAll implements FS.MkdirAll.
func (l *lease) MkdirAll(dir string, perm fs.FileMode) error {
	return l.do(func() error { return l.inner.MkdirAll(dir, perm) })
}

// Lock does nothing. The index holds the directory lock across all its databases, so an abandoned
// database has no lock to release.
func (l *lease) Lock(string) (io.Closer, error) {
	if err := l.enter(); err != nil {
		return nil, err
	}
	defer l.exit()
	return io.NopCloser(nil), nil
}

// List implements FS.List.
func (l *lease) List(dir string) (names []string, err error) {
	err = l.do(func() error {
		names, err = l.inner.List(dir)
		return err
	})
	return names, err
}

// Stat implements FS.Stat.
func (l *lease) Stat(name string) (info pebblevfs.FileInfo, err error) {
	err = l.do(func() error {
		info, err = l.inner.Stat(name)
		return err
	})
	return info, err
}

// GetDiskUsage implements FS.GetDiskUsage.
func (l *lease) GetDiskUsage(name string) (usage pebblevfs.DiskUsage, err error) {
	err = l.do(func() error {
		usage, err = l.inner.GetDiskUsage(name)
		return err
	})
	return usage, err
}

// PathBase implements FS.PathBase.
func (l *lease) PathBase(name string) string { return l.inner.PathBase(name) }

// PathJoin implements FS.PathJoin.
func (l *lease) PathJoin(parts ...string) string { return l.inner.PathJoin(parts...) }

// PathDir implements FS.PathDir.
func (l *lease) PathDir(name string) string { return l.inner.PathDir(name) }

// Unwrap returns nil, so that the lease cannot be bypassed.
func (l *lease) Unwrap() pebblevfs.FS { return nil }

// WriteFileAtomic calls vfs.FS.WriteFileAtomic under the lease.
func (l *lease) WriteFileAtomic(name string, data []byte) error {
	return l.do(func() error { return l.inner.WriteFileAtomic(name, data) })
}

// leasedFile is a file opened through a lease.
type leasedFile struct {
	lease *lease
	file  pebblevfs.File
}

// Close closes the file, unless revoke has already done so.
func (f *leasedFile) Close() error {
	if f.lease.enter() != nil {
		return nil
	}
	defer f.lease.exit()
	f.lease.files.Lock()
	delete(f.lease.files.open, f)
	f.lease.files.Unlock()
	return f.file.Close()
}

// Read implements File.Read.
func (f *leasedFile) Read(p []byte) (int, error) {
	if err := f.lease.enter(); err != nil {
		return 0, err
	}
	defer f.lease.exit()
	return f.file.Read(p)
}

// ReadAt implements File.ReadAt.
func (f *leasedFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.lease.enter(); err != nil {
		return 0, err
	}
	defer f.lease.exit()
	return f.file.ReadAt(p, off)
}

// Write implements File.Write.
func (f *leasedFile) Write(p []byte) (int, error) {
	if err := f.lease.enter(); err != nil {
		return 0, err
	}
	defer f.lease.exit()
	return f.file.Write(p)
}

// WriteAt implements File.WriteAt.
func (f *leasedFile) WriteAt(p []byte, off int64) (int, error) {
	if err := f.lease.enter(); err != nil {
		return 0, err
	}
	defer f.lease.exit()
	return f.file.WriteAt(p, off)
}

// Preallocate implements File.Preallocate.
func (f *leasedFile) Preallocate(off, n int64) error {
	return f.lease.do(func() error { return f.file.Preallocate(off, n) })
}

// Stat implements File.Stat.
func (f *leasedFile) Stat() (info pebblevfs.FileInfo, err error) {
	err = f.lease.do(func() error {
		info, err = f.file.Stat()
		return err
	})
	return info, err
}

// Sync implements File.Sync.
func (f *leasedFile) Sync() error { return f.lease.do(f.file.Sync) }

// SyncTo implements File.SyncTo.
func (f *leasedFile) SyncTo(n int64) (fullSync bool, err error) {
	err = f.lease.do(func() error {
		fullSync, err = f.file.SyncTo(n)
		return err
	})
	return fullSync, err
}

// SyncData implements File.SyncData.
func (f *leasedFile) SyncData() error { return f.lease.do(f.file.SyncData) }

// Prefetch implements File.Prefetch.
func (f *leasedFile) Prefetch(off, n int64) error {
	return f.lease.do(func() error { return f.file.Prefetch(off, n) })
}

// Fd implements File.Fd. Pebble only checks whether a descriptor exists, to choose how to sync.
func (f *leasedFile) Fd() uintptr {
	if f.lease.enter() != nil {
		return pebblevfs.InvalidFd
	}
	defer f.lease.exit()
	return f.file.Fd()
}

var (
	_ pebblevfs.FS   = (*lease)(nil)
	_ pebblevfs.File = (*leasedFile)(nil)
)
