package vfs

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"
)

// lockName is the file that a process locks to own a data directory.
const lockName = "LOCK"

// Holder identifies the process that holds a directory lock, as stored in the LOCK file.
type Holder struct {
	Pid     int       // process id
	Started time.Time // when the process opened the directory; kept to the second
}

// HeldError says that a directory is in use. It wraps ErrLocked.
type HeldError struct {
	Path    string    // the LOCK file
	Pid     int       // the holder's process ID, or 0 if unknown
	Started time.Time // when the holder opened the directory, or zero if unknown
}

// Error names the process that holds the lock.
func (e *HeldError) Error() string {
	if e.Pid == 0 {
		return fmt.Sprintf("%s is locked by another process; stop it first", e.Path)
	}
	return fmt.Sprintf("%s is locked by process %d, started %s; stop it first",
		e.Path, e.Pid, e.Started.UTC().Format(time.RFC3339))
}

// Unwrap returns ErrLocked.
func (e *HeldError) Unwrap() error { return ErrLocked }

// LockDir locks the directory, which must exist, for this process until the returned Closer is
// closed or the process ends, however it ends. When it is locked already, by this process or by
// another, the error is a *HeldError that names the holder.
func LockDir(fs FS, dir string, holder Holder) (io.Closer, error) {
	lock, err := NewDirLock(fs, dir, holder)
	if err != nil {
		return nil, err
	}
	return lock, nil
}

// NewDirLock is like LockDir, and returns a lock that can be checked.
func NewDirLock(fs FS, dir string, holder Holder) (*DirLock, error) {
	name := fs.PathJoin(dir, lockName)
	lock, err := fs.Lock(name)
	if errors.Is(err, ErrLocked) {
		held := readHolder(fs, name)
		return nil, &HeldError{Path: name, Pid: held.Pid, Started: held.Started}
	}
	if err != nil {
		return nil, fmt.Errorf("lock directory %s: %w", dir, err)
	}
	// The holder is only for messages, and a server must be able to start on a full disk.
	if err := writeHolder(fs, name, holder); err != nil && !IsNoSpace(err) {
		return nil, errors.Join(fmt.Errorf("lock directory %s: %w", dir, err), lock.Close())
	}
	d := &DirLock{fs: fs, name: name, lock: lock}
	if file, isReal := lock.(*os.File); isReal {
		d.watch = watchLock(file)
	}
	return d, nil
}

// HolderOf returns the process named in the directory's LOCK file, which may have been killed
// since, or the zero Holder. It does not probe the lock, because holding it even briefly could make
// a server's startup fail.
func HolderOf(fs FS, dir string) Holder { return readHolder(fs, fs.PathJoin(dir, lockName)) }

// DirLock is a held directory lock.
type DirLock struct {
	fs    FS
	name  string
	lock  io.Closer
	watch *lockWatch // nil on a simulated disk
}

// Check returns ErrRemoved if the directory or its LOCK file was removed or replaced. A directory
// that was only renamed passes, until something else takes its path.
func (d *DirLock) Check() error {
	if d.watch == nil {
		return nil
	}
	return d.watch.check()
}

// Close empties the file, so that it names no former holder, and releases the lock. It does not
// remove the file, because two processes could then lock different files of the same name.
func (d *DirLock) Close() error {
	if d.Check() != nil { // The path may be another server's now.
		return d.lock.Close()
	}
	return errors.Join(writeText(d.fs, d.name, ""), d.lock.Close())
}

// writeHolder overwrites the file in place, because the lock is attached to the inode and a rename
// would replace it. No sync is needed, because a crash releases the lock.
func writeHolder(fs FS, name string, h Holder) error {
	return writeText(fs, name, fmt.Sprintf("pid %d\nstarted %s\n",
		h.Pid, h.Started.UTC().Format(time.RFC3339)))
}

func writeText(fs FS, name, text string) error {
	f, err := fs.OpenLog(name)
	if err != nil {
		return err
	}
	err = f.Truncate(0)
	if err == nil && text != "" {
		_, err = f.WriteAt([]byte(text), 0)
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	return err
}

// readHolder parses the LOCK file. It leaves unreadable fields zero, because the holder may not
// have written them yet, and they are only informational.
func readHolder(fs FS, name string) Holder {
	var h Holder
	data, err := fs.ReadFile(name)
	if err != nil {
		return h
	}
	lines := bufio.NewScanner(strings.NewReader(string(data)))
	for lines.Scan() {
		key, value, _ := strings.Cut(lines.Text(), " ")
		switch key {
		case "pid":
			if pid, err := strconv.Atoi(value); err == nil {
				h.Pid = pid
			}
		case "started":
			if t, err := time.Parse(time.RFC3339, value); err == nil {
				h.Started = t
			}
		}
	}
	return h
}
