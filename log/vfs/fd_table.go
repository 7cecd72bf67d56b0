package vfs

import (
	"os"

	"golang.org/x/sys/unix"
)

// handlesAtOnce is for how many file handles GrowHandleTable makes room.
const handlesAtOnce = 1 << 15

// GrowHandleTable has the kernel make room for many file handles now. It doubles its table whenever
// that is full, and everybody in the process who opens, accepts or closes something waits until all
// processors have taken note: up to a fifth of a second on a busy machine.
func GrowHandleTable() {
	var handles unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &handles); err != nil {
		return // Then it grows as it is filled.
	}
	highest := int(min(handles.Cur, handlesAtOnce)) - 1
	if fd, err := unix.FcntlInt(os.Stderr.Fd(), unix.F_DUPFD_CLOEXEC, highest); err == nil {
		_ = unix.Close(fd) // The room stays.
	}
}
