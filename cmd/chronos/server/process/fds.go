package process

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// fdStats holds the number of open file descriptors and the process's limit.
type fdStats struct{ open, limit int64 }

// readFDs returns the file descriptor usage, or false if the operating system does not provide it.
func readFDs() (f fdStats, ok bool) {
	const dir = "/proc/self/fd"
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return f, false
	}
	f.limit = int64(min(limit.Cur, 1<<40)) // RLIM_INFINITY does not fit in an int64
	info, err := os.Stat(dir)
	if err != nil {
		return f, false
	}
	f.open = info.Size()
	if f.open > 0 {
		return f, true
	}
	// Linux before 6.2 does not report the count as the directory's size. Listing the directory needs
	// a descriptor itself, so EMFILE means that all are in use.
	names, err := os.ReadDir(dir)
	if errors.Is(err, syscall.EMFILE) {
		return fdStats{f.limit, f.limit}, true
	}
	f.open = int64(len(names))
	return f, err == nil
}

// FDLimit returns the process's file descriptor limit, or false if it is unknown.
func FDLimit() (limit int64, ok bool) {
	fds, ok := readFDs()
	return fds.limit, ok
}
