package index

import (
	"errors"
	"runtime"
	"syscall"
	"time"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// spaceRetry is the interval between retries of a file operation.
const spaceRetry = 100 * time.Millisecond

// retryFS is the file system that Pebble uses. It blocks and retries operations that fail because
// the disk is full or file descriptors have run out. Otherwise Pebble would discard its output and
// retry in a tight loop, and readers would treat the error as an index failure. The schedules block
// too, but their deliveries could not proceed either. There are no retries while the index opens or
// closes.
type retryFS struct {
	pebblevfs.FS
	d *database
}

// GetDiskUsage reports that it is unsupported. Pebble only uses it to pace deletions, and any other
// error would fail the index.
func (f retryFS) GetDiskUsage(string) (pebblevfs.DiskUsage, error) {
	return pebblevfs.DiskUsage{}, pebblevfs.ErrUnsupported
}

// Unwrap returns the underlying file system.
func (f retryFS) Unwrap() pebblevfs.FS { return f.FS }

// Create calls FS.Create with retries.
func (f retryFS) Create(
	name string, c pebblevfs.DiskWriteCategory,
) (file pebblevfs.File, err error) {
	err = f.d.retry(name, func() error {
		file, err = f.FS.Create(name, c)
		return err
	})
	if err != nil {
		return nil, err // Do not wrap a nil file, because Pebble closes every non-nil file.
	}
	if file.Fd() == pebblevfs.InvalidFd { // The file is in memory.
		return retryFile{file, f.d, name}, nil
	}
	return &pacedFile{File: retryFile{file, f.d, name}}, nil
}

// pacedBytes is how much of a new file is on its way to the disk at once.
const pacedBytes = 256 << 10

// pacedFile keeps a flush or compaction from delaying commits and deliveries. Pebble itself leaves
// the last megabyte of each file to its sync.
type pacedFile struct {
	pebblevfs.File
	written int64
}

// Write starts to write each piece to the disk when the previous one has arrived.
func (f *pacedFile) Write(p []byte) (int, error) {
	n, err := f.File.Write(p)
	before := f.written / pacedBytes
	f.written += int64(n)
	if err == nil && f.written/pacedBytes > before {
		_, err = f.SyncTo(f.written / pacedBytes * pacedBytes)
	}
	return n, err
}

// Open calls FS.Open with retries. Failed reads of the file are retried too.
func (f retryFS) Open(name string, opts ...pebblevfs.OpenOption) (file pebblevfs.File, err error) {
	err = f.d.retry(name, func() error {
		file, err = f.FS.Open(name, opts...)
		return err
	})
	if err != nil {
		return nil, err
	}
	return retryFile{file, f.d, name}, nil
}

// OpenDir calls FS.OpenDir with retries and returns a syncedDir.
func (f retryFS) OpenDir(name string) (dir pebblevfs.File, err error) {
	err = f.d.retry(name, func() error {
		dir, err = f.FS.OpenDir(name)
		return err
	})
	if err != nil {
		return nil, err
	}
	return syncedDir{dir, f.d}, nil
}

// syncedDir wraps a directory to intercept sync failures.
type syncedDir struct {
	pebblevfs.File
	d *database
}

// Sync syncs the directory. On failure it fails the index and exits the goroutine, because Pebble
// would panic in a background goroutine where the panic cannot be recovered.
func (dir syncedDir) Sync() error {
	if err := dir.File.Sync(); err != nil {
		dir.d.fail(err)
		runtime.Goexit()
	}
	return nil
}

// Rename calls FS.Rename with retries.
func (f retryFS) Rename(from, to string) error {
	return f.d.retry(to, func() error { return f.FS.Rename(from, to) })
}

// ReuseForWrite calls FS.ReuseForWrite with retries.
func (f retryFS) ReuseForWrite(
	from, to string, c pebblevfs.DiskWriteCategory,
) (file pebblevfs.File, err error) {
	err = f.d.retry(to, func() error {
		file, err = f.FS.ReuseForWrite(from, to, c)
		return err
	})
	if err != nil {
		return nil, err
	}
	return retryFile{file, f.d, to}, nil
}

// retryFile retries the reads and writes of a file.
type retryFile struct {
	pebblevfs.File
	d    *database
	name string
}

// Write calls File.Write with retries, resuming after a partial write.
func (f retryFile) Write(p []byte) (n int, err error) {
	err = f.d.retry(f.name, func() error {
		m, err := f.File.Write(p[n:])
		n += m
		return err
	})
	return n, err
}

// ReadAt calls File.ReadAt with retries.
func (f retryFile) ReadAt(p []byte, off int64) (n int, err error) {
	err = f.d.retry(f.name, func() error {
		n, err = f.File.ReadAt(p, off)
		return err
	})
	return n, err
}

// readRetriesMax bounds the retries of a read, to a minute. Then a bad sector is likely, and the
// index fails and is rebuilt from the logs at the next start.
const readRetriesMax = int(time.Minute / spaceRetry)

// retry repeats op while it fails with a full disk, a file descriptor shortage or a read error.
func (d *database) retry(name string, op func() error) error {
	for retries := 0; ; retries++ {
		err := op()
		switch {
		// Only operating system errors can be transient. The layer that adds ErrUnreadable has logged the
		// error.
		case errors.Is(err, vfs.ErrUnreadable) && errors.As(err, new(syscall.Errno)):
			if retries >= readRetriesMax {
				d.requestRebuild()
				return err
			}
		case err == nil || !vfs.IsShortage(err):
			return err
		case retries == 0:
			d.ix.logger.Warn(
				"disk full or out of file descriptors; the schedule index is waiting and will retry",
				zap.String("file", name), zap.Error(err))
		}
		if !d.waitForSpace() {
			return err
		}
	}
}

// waitForSpace sleeps for spaceRetry. It returns false if the index is opening, is closing or has
// failed.
func (d *database) waitForSpace() bool {
	if !task.IsClosed(d.ix.serving) {
		return false
	}
	t := clock.Real().NewTimer(spaceRetry)
	defer t.Stop()
	select {
	case <-t.C():
		return true
	case <-d.ix.closing:
		return false
	case <-d.failed:
		return false
	}
}
