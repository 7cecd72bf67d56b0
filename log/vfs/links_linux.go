package vfs

import "golang.org/x/sys/unix"

// hasNoLinks reports whether an open file is known to have no name. It asks for nothing else,
// because after a query of the times, Linux updates the inode at the next write. It does not wait
// for the server of a network file system, which refuses the sync of a file that it has removed.
func hasNoLinks(fd int) bool {
	var stat unix.Statx_t
	err := unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_NLINK, &stat)
	return err == nil && stat.Mask&unix.STATX_NLINK != 0 && stat.Nlink == 0
}
