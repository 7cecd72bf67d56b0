package process

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// handleFigures are the open files and connections of the process, and how many it may have.
type handleFigures struct{ open, limit int64 }

// readHandles reports false where the system does not say.
func readHandles() (f handleFigures, ok bool) {
	const folder = "/proc/self/fd"
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return f, false
	}
	f.limit = int64(min(limit.Cur, 1<<40)) // no limit is a number that is no int64
	info, err := os.Stat(folder)
	if err != nil {
		return f, false
	}
	if f.open = info.Size(); f.open > 0 {
		return f, true
	}
	// A kernel before 6.2 does not count them, and reading their names needs one more.
	names, err := os.ReadDir(folder)
	if errors.Is(err, syscall.EMFILE) {
		return handleFigures{f.limit, f.limit}, true
	}
	f.open = int64(len(names))
	return f, err == nil
}

// HandlesMax is how many file handles the process may have; false where the system does not say.
func HandlesMax() (limit int64, ok bool) {
	handles, ok := readHandles()
	return handles.limit, ok
}
