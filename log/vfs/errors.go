package vfs

import (
	"errors"

	"golang.org/x/sys/unix"
)

// ErrNoSpace is the operating system's ENOSPC. The fakes return errors that wrap it as well.
var ErrNoSpace error = unix.ENOSPC

// ErrIO is the operating system's EIO, for a Fault: the disk did not do it.
var ErrIO error = unix.EIO

// ErrUnreadable means that the disk returned an error for a read. That says nothing about the
// bytes, and the read may succeed later.
var ErrUnreadable = errors.New("log cannot be read")

// ErrLocked is wrapped by the error of Lock when the file is locked already, by this process or by
// another one.
var ErrLocked = errors.New("file is locked")

// ErrCrashed is wrapped by every operation on a file system that has lost power, and on the files
// that were open in it.
var ErrCrashed = errors.New("file system lost power")

// ErrGone is wrapped by every operation on a log file of a Pool that has lost its name while
// there was no handle to keep it by.
var ErrGone = errors.New("file was removed, and there was no file handle to keep it")

// ErrTooLarge is wrapped by the error of ReadFile for a file larger than ReadFileBytesMax.
var ErrTooLarge = errors.New("file is too large to be read whole")

// IsNoSpace reports whether err says that the disk (or the user's quota) is full. The bytes of
// that write may be there in part; what was written before is intact.
func IsNoSpace(err error) bool {
	return errors.Is(err, ErrNoSpace) || errors.Is(err, unix.EDQUOT)
}

// IsNoHandle reports whether err says that the process or the machine has no more file handles. The
// call has done nothing.
func IsNoHandle(err error) bool {
	return errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE)
}

// IsShortage reports whether err says that something ran out which may be there again later:
// space, file handles, or memory of the kernel. So does ErrGone: who looks for the file again finds
// what is there now.
func IsShortage(err error) bool {
	return IsNoSpace(err) || IsNoHandle(err) ||
		errors.Is(err, unix.ENOMEM) || errors.Is(err, ErrGone)
}
