package vfs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// lockWatch notices that the path of a locked directory no longer leads to the locked file.
//
// It goes by the path, because a link count misses a directory that another has replaced, a file
// with a second hard link, and NFS, which renames an open file instead of removing it. Only a
// definite result counts: an error such as EIO or EMFILE proves nothing.
type lockWatch struct {
	file  *os.File
	first unix.Stat_t // of the path
	text  string      // the file's content, or empty if a full disk has refused it
	// hasIdentity is false if the file system gives a path and its open file different inode numbers.
	hasIdentity, countsLinks bool
}

// holderBytesMax is more than writeHolder writes.
const holderBytesMax = 128

// watchLock returns nil if the file cannot be examined.
func watchLock(file *os.File) *lockWatch {
	w := &lockWatch{file: file}
	held, err := w.held()
	if err != nil || unix.Stat(file.Name(), &w.first) != nil {
		return nil
	}
	w.hasIdentity, w.countsLinks = isSameFile(&held, &w.first), held.Nlink > 0
	w.text, _ = w.read()
	return w
}

func isSameFile(a, b *unix.Stat_t) bool { return a.Dev == b.Dev && a.Ino == b.Ino }

func (w *lockWatch) held() (stat unix.Stat_t, err error) {
	raw, err := w.file.SyscallConn()
	if err != nil {
		return stat, err
	}
	ctlErr := raw.Control(func(fd uintptr) { err = unix.Fstat(int(fd), &stat) })
	return stat, errors.Join(ctlErr, err)
}

func (w *lockWatch) read() (text string, ok bool) {
	p := make([]byte, holderBytesMax)
	n, err := w.file.ReadAt(p, 0)
	return string(p[:n]), errors.Is(err, io.EOF) || err == nil
}

// check costs one system call while nothing changes.
func (w *lockWatch) check() error {
	var named unix.Stat_t
	err := unix.Stat(w.file.Name(), &named)
	isUntouched := err == nil && isSameFile(&named, &w.first) &&
		named.Mtim == w.first.Mtim && named.Size == w.first.Size
	if isUntouched || !w.isLost() {
		return nil
	}
	return fmt.Errorf("%s was %w", w.file.Name(), ErrRemoved)
}

// isLost opens the directory first, so that a concurrent rename does not look like a removal.
func (w *lockWatch) isLost() bool {
	held, heldErr := w.held()
	dir, err := openPlain(filepath.Dir(w.file.Name()), unix.O_RDONLY|unix.O_DIRECTORY)
	if errors.Is(err, os.ErrNotExist) || errors.Is(err, unix.ENOTDIR) {
		// The files of a renamed directory still have names.
		return errors.Is(heldErr, unix.ESTALE) || heldErr == nil && w.countsLinks && held.Nlink == 0
	}
	if err != nil {
		return false
	}
	defer dir.Close()
	var named unix.Stat_t
	if err := unix.Fstatat(int(dir.Fd()), lockName, &named, 0); err != nil {
		return errors.Is(err, unix.ENOENT)
	}
	isReplaced := heldErr == nil && w.hasIdentity && !isSameFile(&named, &held)
	text, isRead := w.read()
	isOverwritten := isRead && w.text != "" && text != w.text // as by cp, which keeps the inode
	return isReplaced || isOverwritten
}
