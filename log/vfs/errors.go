package vfs

import (
	"errors"

	"golang.org/x/sys/unix"
)

// ErrNoSpace is the operating system's ENOSPC. The fakes return errors that wrap it as well.
var ErrNoSpace error = unix.ENOSPC

// ErrIO is the operating system's EIO, for use in a Fault.
var ErrIO error = unix.EIO

// ErrUnreadable means that the disk returned an error for a read. The data is not necessarily
// corrupt, and a retry may succeed.
var ErrUnreadable = errors.New("log cannot be read")

// ErrLocked is wrapped by the error of Lock when the file is locked already, by this process or by
// another one.
var ErrLocked = errors.New("file is locked")

// ErrCrashed is wrapped by every operation on a file system that has lost power, and on the files
// that were open in it.
var ErrCrashed = errors.New("file system lost power")

// ErrGone is returned by operations on a pooled log file that was removed or replaced while it had
// no descriptor and could not be reopened.
var ErrGone = errors.New("file was removed while no file descriptor was available to keep it open")

// ErrRemoved means that another program has removed or replaced a file that is in use.
var ErrRemoved = errors.New("removed or replaced by another program")

// ErrTooLarge is wrapped by the error of ReadFile for a file larger than ReadFileBytesMax.
var ErrTooLarge = errors.New("file is too large to read into memory")

// IsNoSpace reports whether err means that the disk or the user's quota is full. The failed write
// may be partly applied, but earlier writes are intact.
func IsNoSpace(err error) bool {
	return errors.Is(err, ErrNoSpace) || errors.Is(err, unix.EDQUOT)
}

// IsOutOfFDs reports whether err means that the process or the system has run out of file
// descriptors. The failed call had no effect.
func IsOutOfFDs(err error) bool {
	return errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE)
}

// IsShortage reports whether err is a transient lack of disk space, file descriptors or kernel
// memory. It includes ErrGone, because a retry that looks the file up again sees the current state.
func IsShortage(err error) bool {
	return IsNoSpace(err) || IsOutOfFDs(err) ||
		errors.Is(err, unix.ENOMEM) || errors.Is(err, ErrGone)
}
