package index

import (
	"errors"
	"runtime"
	"syscall"
	"time"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// spaceRetry is how often a write that met a full disk is tried again.
const spaceRetry = 100 * time.Millisecond

// retryFS is the file system below Pebble. What meets a full disk, or a want of file handles,
// waits here until that has passed: Pebble would throw its output away and start over at once,
// for ever, and who reads would take the error for one of the index. The schedules behind it wait
// too, as their own deliveries do. While the index opens or closes it is an error.
type retryFS struct {
	pebblevfs.FS
	d *database
}

// GetDiskUsage tells Pebble not to look: it only paces deletions by it, and an error would count as
// a failure.
func (f retryFS) GetDiskUsage(string) (pebblevfs.DiskUsage, error) {
	return pebblevfs.DiskUsage{}, pebblevfs.ErrUnsupported
}

// Unwrap returns the file system below.
func (f retryFS) Unwrap() pebblevfs.FS { return f.FS }

// Create is FS.Create, waiting for space.
func (f retryFS) Create(
	name string, c pebblevfs.DiskWriteCategory,
) (file pebblevfs.File, err error) {
	err = f.d.retry(name, func() error {
		file, err = f.FS.Create(name, c)
		return err
	})
	if err != nil {
		return nil, err // Not a file that holds nil: Pebble closes every file that it has.
	}
	return retryFile{file, f.d, name}, nil
}

// Open is FS.Open, waiting for a handle. Reads of the file are tried again when they fail.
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

// OpenDir is FS.OpenDir, waiting for a handle, for syncs that must not fail: see syncedDir.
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

// syncedDir is a folder that Pebble syncs.
type syncedDir struct {
	pebblevfs.File
	d *database
}

// Sync is File.Sync. A failure ends the index and this goroutine: Pebble would panic with it, in
// goroutines of its own where nobody can recover.
func (dir syncedDir) Sync() error {
	if err := dir.File.Sync(); err != nil {
		dir.d.fail(err)
		runtime.Goexit()
	}
	return nil
}

// Rename is FS.Rename, waiting for space.
func (f retryFS) Rename(from, to string) error {
	return f.d.retry(to, func() error { return f.FS.Rename(from, to) })
}

// ReuseForWrite is FS.ReuseForWrite, waiting for space.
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

// retryFile is a file that Pebble writes or reads.
type retryFile struct {
	pebblevfs.File
	d    *database
	name string
}

// Write is File.Write, waiting for space: it goes on behind what the full disk still took.
func (f retryFile) Write(p []byte) (n int, err error) {
	err = f.d.retry(f.name, func() error {
		m, err := f.File.Write(p[n:])
		n += m
		return err
	})
	return n, err
}

// ReadAt is File.ReadAt, waiting while the disk returns errors.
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

// retry calls op until it meets no full disk, no lack of file descriptors and no read error.
func (d *database) retry(name string, op func() error) error {
	for retries := 0; ; retries++ {
		err := op()
		switch {
		// Only an error of the operating system may pass. Whoever marks it also logs it.
		case errors.Is(err, vfs.ErrUnreadable) && errors.As(err, new(syscall.Errno)):
			if retries >= readRetriesMax {
				d.noteDamage()
				return err
			}
		case err == nil || !vfs.IsShortage(err):
			return err
		case retries == 0:
			d.ix.logger.Warn("no space or no file handle; the schedule index waits for it",
				zap.String("file", name), zap.Error(err))
		}
		if !d.waitForSpace() {
			return err
		}
	}
}

// waitForSpace waits a moment. It returns false while the index opens, and once it closes or
// failed.
func (d *database) waitForSpace() bool {
	select {
	case <-d.ix.serving:
	default:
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
