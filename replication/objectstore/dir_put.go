package objectstore

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"path/filepath"
	"syscall"
	"time"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	// Backups hold every record and all credentials, so only their owner may read them.
	filePerm = 0o600
	dirPerm  = 0o700

	// durableDirsMax bounds the cache of durable directories.
	durableDirsMax = 4096

	// guardName is the file whose lock makes PutIfAbsent atomic on a file system without hard links.
	// It is not an object.
	guardName = ".guard"
	// guardTriesMax and guardDelay bound the wait for that lock, which is held only for a rename.
	guardTriesMax = 3000
	guardDelay    = 10 * time.Millisecond
)

func (d *dir) Put(ctx context.Context, key string, data []byte) error {
	return d.do(ctx, "write", key, func(file string) error {
		return d.write(file, data, d.fs.Rename)
	})
}

func (d *dir) PutIfAbsent(ctx context.Context, key string, data []byte) error {
	return d.do(ctx, "write", key, func(file string) error {
		return d.write(file, data, d.renameIfAbsent)
	})
}

// write stores data in a temporary file, and then lets rename give it the final name. A crash
// leaves at most the temporary file, because the data is durable before the name exists.
func (d *dir) write(file string, data []byte, rename func(temp, file string) error) error {
	parent := filepath.Dir(file)
	if err := d.makeDir(parent); err != nil {
		return err
	}
	temp := file + "." + rand.Text() + TempSuffix
	err := d.writeSynced(temp, data)
	if err == nil {
		err = rename(temp, file)
	}
	if err != nil {
		_ = d.fs.Remove(temp) // If this fails too, List yields the file for a later prune.
		return err
	}
	return d.syncDir(parent)
}

func (d *dir) writeSynced(file string, data []byte) error {
	f, err := d.fs.Create(file, pebblevfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if fd := f.Fd(); fd != pebblevfs.InvalidFd {
		// File systems without modes, such as FAT and SMB, refuse this. Their mount options decide.
		_ = unix.Fchmod(int(fd), filePerm)
	}
	if _, err = f.Write(data); err == nil {
		err = f.Sync()
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	return err
}

// renameIfAbsent renames temp unless file exists. It uses a hard link, which is atomic on NFS too.
func (d *dir) renameIfAbsent(temp, file string) error {
	err := d.fs.Link(temp, file)
	switch {
	case err == nil, d.hasSecondName(temp):
		// An NFS server can create the link, lose its reply, and then refuse the repeated request.
		_ = d.fs.Remove(temp) // If this fails, List yields the file for a later prune.
		return nil
	case errors.Is(err, fs.ErrExist):
		return ErrExists
	case errors.Is(err, unix.EPERM), errors.Is(err, errors.ErrUnsupported):
		return d.renameUnderGuard(temp, file)
	}
	return err
}

func (d *dir) hasSecondName(file string) bool {
	info, err := d.fs.Stat(file)
	if err != nil {
		return false
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	return ok && stat.Nlink == 2
}

// renameUnderGuard is renameIfAbsent for file systems without hard links, such as exFAT.
func (d *dir) renameUnderGuard(temp, file string) error {
	path := filepath.Join(d.root, guardName)
	guard, err := d.fs.Lock(path)
	for try := 1; errors.Is(err, vfs.ErrLocked) && try < guardTriesMax; try++ {
		<-clock.Real().NewTimer(guardDelay).C() // The holder is another process, on the real clock.
		guard, err = d.fs.Lock(path)
	}
	if err != nil {
		return err
	}
	defer guard.Close()
	_, err = d.fs.Stat(file)
	switch {
	case err == nil:
		return ErrExists
	case errors.Is(err, fs.ErrNotExist):
		return d.fs.Rename(temp, file)
	}
	return err
}

// makeDir creates a directory and makes its whole path durable. A directory that exists needs the
// syncs too, because its creator may not have reached them.
func (d *dir) makeDir(path string) error {
	if d.isDurable(path) {
		return nil
	}
	if err := d.fs.MkdirAll(path, dirPerm); err != nil {
		return err
	}
	var synced []string
	for p := path; p != filepath.Dir(p) && !d.isDurable(p); p = filepath.Dir(p) {
		// This user has not created anything in an ancestor that is unreadable or read-only.
		err := d.syncDir(filepath.Dir(p))
		if err != nil && !errors.Is(err, fs.ErrPermission) && !errors.Is(err, unix.EROFS) {
			return err
		}
		synced = append(synced, p)
	}
	d.durable.Lock()
	defer d.durable.Unlock()
	if len(d.durable.dirs) >= durableDirsMax {
		clear(d.durable.dirs)
	}
	for _, p := range synced {
		d.durable.dirs[p] = true
	}
	return nil
}

func (d *dir) isDurable(path string) bool {
	d.durable.Lock()
	defer d.durable.Unlock()
	return d.durable.dirs[path]
}

// syncDir syncs a directory, unless its file system has no such operation, as some network file
// systems do not.
func (d *dir) syncDir(path string) error {
	err := d.fs.SyncDir(path)
	if errors.Is(err, unix.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}
