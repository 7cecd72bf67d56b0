package vfs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	pebblevfs "github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// OS returns the real file system. Its log files share a fraction of the process's file descriptor
// limit.
func OS() FS { return NewPool(osFS{pebblevfs.Default}, ShareOfFDs(poolShare, poolFDsMax)) }

// osFS is Pebble's default file system with the methods that logs need.
type osFS struct{ pebblevfs.FS }

// filePerm is the mode of new files. It hides records from other users, but lets a backup tool in
// the same group read them.
const filePerm = 0o640

// dirPerm is the most that a new directory permits.
const dirPerm = 0o750

// MkdirAll creates missing directories. It leaves the mode of an existing one alone.
func (fs osFS) MkdirAll(dir string, perm os.FileMode) error {
	return fs.FS.MkdirAll(dir, perm&dirPerm)
}

// Create is Pebble's, but gives the file at most filePerm before anything is written to it.
func (fs osFS) Create(name string, category pebblevfs.DiskWriteCategory) (pebblevfs.File, error) {
	f, err := fs.FS.Create(name, category)
	if err != nil {
		return nil, err
	}
	info, err := f.Stat()
	// The mode is only narrowed, so a stricter umask holds. Some file systems have no modes to change.
	if err == nil && info.Mode().Perm()&^filePerm != 0 {
		_ = unix.Fchmod(int(f.Fd()), uint32(info.Mode().Perm()&filePerm))
	}
	return f, nil
}

// openPlain opens a regular file or a directory. os.OpenFile would spend four more system calls on
// an attempt to add it to the poller, which matters when a start opens 200,000 files.
func openPlain(name string, flags int) (*os.File, error) {
	for {
		fd, err := unix.Open(name, flags|unix.O_CLOEXEC, filePerm)
		if err == nil {
			return os.NewFile(uintptr(fd), name), nil
		}
		if !errors.Is(err, unix.EINTR) {
			return nil, pathError("open", name, err)
		}
	}
}

func (osFS) OpenLog(name string) (LogFile, error) {
	f, err := openPlain(name, unix.O_RDWR|unix.O_CREAT)
	if err != nil {
		return nil, err
	}
	raw, err := f.SyscallConn()
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &osLogFile{f: f, raw: raw}, nil
}

func (osFS) List(dir string) ([]string, error) {
	d, err := openPlain(dir, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	return d.Readdirnames(-1)
}

func (fs osFS) SyncDir(dir string) error { return syncDir(fs, dir) }

func (osFS) ReadFile(name string) ([]byte, error) {
	f, err := openPlain(name, unix.O_RDONLY)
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

func (fs osFS) WriteFileAtomic(name string, data []byte) error {
	return WriteFileAtomic(fs, name, data)
}

func (osFS) Reserves(dir string) (bool, error) { return reserves(dir) }

// Lock takes an exclusive flock on the file, which it creates when missing and leaves as it is
// otherwise. Unlike Pebble's fcntl lock, it belongs to the open file, not to the process: a second
// Lock in the same process fails too, and closing another handle of the file does not release it.
func (osFS) Lock(name string) (io.Closer, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE|unix.O_CLOEXEC, filePerm)
	if err != nil {
		return nil, err
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	for errors.Is(err, unix.EINTR) {
		err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	}
	if err == nil {
		return f, nil // closing the file releases the lock
	}
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = ErrLocked
	}
	return nil, errors.Join(fmt.Errorf("lock %s: %w", name, err), f.Close())
}

// osLogFile is a LogFile over an operating system's file.
type osLogFile struct {
	f   *os.File
	raw syscall.RawConn // keeps the descriptor open for as long as a sync runs

	direct struct { // a second descriptor, opened at the first direct read or write
		lockorder.Mutex[lockorder.Leaf]
		file        *os.File
		unsupported bool // the file system does not support direct I/O
		closed      bool
	}
}

// The reasons for which a file cannot be opened for direct writes.
var (
	errNoDirect = errors.New("direct I/O is not supported")
	// errNoFD is transient: the next write tries again.
	errNoFD = errors.New("no file descriptor available for direct I/O")
)

func (l *osLogFile) ReadAt(p []byte, off int64) (int, error) { return l.f.ReadAt(p, off) }

func (l *osLogFile) WriteAt(p []byte, off int64) (int, error) { return l.f.WriteAt(p, off) }

func (l *osLogFile) Truncate(size int64) error { return l.f.Truncate(size) }

func (l *osLogFile) Sync() error { return l.f.Sync() }

func (l *osLogFile) SyncData() error {
	var err error
	if ctlErr := l.raw.Control(func(fd uintptr) { err = fdatasync(int(fd)) }); ctlErr != nil {
		return fmt.Errorf("fdatasync %s: %w", l.f.Name(), ctlErr)
	}
	if err != nil {
		return fmt.Errorf("fdatasync %s: %w", l.f.Name(), err)
	}
	return nil
}

func (l *osLogFile) CheckLinked() error {
	isUnlinked := false
	_ = l.raw.Control(func(fd uintptr) { isUnlinked = hasNoLinks(int(fd)) })
	if !isUnlinked {
		return nil
	}
	// Some user-space file systems report no links for any file.
	held, heldErr := l.f.Stat()
	named, err := os.Stat(l.f.Name())
	if heldErr == nil && err == nil && os.SameFile(held, named) {
		return nil
	}
	return fmt.Errorf("%s was %w", l.f.Name(), ErrRemoved)
}

func (l *osLogFile) Size() (int64, error) {
	info, err := l.f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

func (l *osLogFile) ReadDirect(p []byte, off int64) (int, error) {
	if err := checkDirect(l.f.Name(), p, off); err != nil {
		return 0, err
	}
	n := 0
	f, err := l.directFile()
	if err == nil {
		n, err = f.ReadAt(p, off)
	}
	// EINVAL can also mean that the read has reached an end of the file that is not aligned.
	if errors.Is(err, errNoDirect) || errors.Is(err, errNoFD) || errors.Is(err, unix.EINVAL) {
		k, err := l.f.ReadAt(p[n:], off+int64(n))
		return n + k, err
	}
	return n, err
}

func (l *osLogFile) WriteDirect(p []byte, off int64) error {
	if err := checkDirect(l.f.Name(), p, off); err != nil {
		return err
	}
	f, err := l.directFile()
	if err == nil {
		_, err = f.WriteAt(p, off)
	}
	if errors.Is(err, errNoFD) {
		_, err = l.f.WriteAt(p, off)
		return err
	}
	if errors.Is(err, errNoDirect) || errors.Is(err, unix.EINVAL) {
		// The file system does not support direct I/O, or not with this alignment. Some report that only
		// on write.
		l.direct.Lock()
		l.direct.unsupported = true
		l.direct.Unlock()
		_, err = l.f.WriteAt(p, off)
	}
	return err
}

func (l *osLogFile) WriteDirectAll(bufs [][]byte, off int64) error {
	if len(bufs) < 2 {
		return writeDirectEach(l, bufs, off)
	}
	at := off
	for _, p := range bufs {
		if err := checkDirect(l.f.Name(), p, at); err != nil {
			return err
		}
		at += int64(len(p))
	}
	f, err := l.directFile()
	if err == nil {
		err = writeVector(f, bufs, off)
	}
	if errors.Is(err, errNoDirect) || errors.Is(err, errNoFD) || errors.Is(err, unix.EINVAL) {
		return writeDirectEach(l, bufs, off) // WriteDirect handles the fallback.
	}
	return err
}

// directFile returns the descriptor for direct writes, opening it on first use. On a shortage it
// returns errNoFD, so that the caller falls back to the ordinary descriptor.
func (l *osLogFile) directFile() (*os.File, error) {
	l.direct.Lock()
	defer l.direct.Unlock()
	switch {
	case l.direct.closed:
		return nil, pathError("write", l.f.Name(), os.ErrClosed)
	case l.direct.unsupported:
		return nil, errNoDirect
	case l.direct.file == nil:
		f, err := openDirect(l.f.Name())
		if IsShortage(err) {
			return nil, errNoFD
		}
		if err != nil {
			return nil, err
		}
		l.direct.file = f
	}
	return l.direct.file, nil
}

func (l *osLogFile) Allocate(off, n int64) error {
	var err error
	if ctlErr := l.raw.Control(func(fd uintptr) { err = allocate(int(fd), off, n) }); ctlErr != nil {
		err = ctlErr
	}
	if err != nil {
		return pathError("allocate", l.f.Name(), err)
	}
	return nil
}

func (l *osLogFile) Close() error {
	l.direct.Lock()
	direct := l.direct.file
	l.direct.file, l.direct.closed = nil, true
	l.direct.Unlock()
	var err error
	if direct != nil {
		err = direct.Close()
	}
	return errors.Join(err, l.f.Close())
}
