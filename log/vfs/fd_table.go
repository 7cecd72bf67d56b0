package vfs

import (
	"os"

	"golang.org/x/sys/unix"
)

// fdTableSize is the number of file descriptors for which GrowFDTable sizes the table.
const fdTableSize = 1 << 15

// GrowFDTable makes the kernel enlarge the process's file descriptor table in advance. The kernel
// otherwise doubles the table whenever it fills up. Each resize blocks open, accept and close in
// the process until all CPUs have seen it, which takes up to 200 ms on a busy machine.
func GrowFDTable() {
	var fds unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &fds); err != nil {
		return // The table will grow on demand.
	}
	highest := int(min(fds.Cur, fdTableSize)) - 1
	if fd, err := unix.FcntlInt(os.Stderr.Fd(), unix.F_DUPFD_CLOEXEC, highest); err == nil {
		_ = unix.Close(fd) // The table does not shrink.
	}
}
