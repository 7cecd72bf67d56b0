//go:build !linux

package vfs

import "golang.org/x/sys/unix"

// hasNoLinks reports whether an open file is known to have no name.
func hasNoLinks(fd int) bool {
	var stat unix.Stat_t
	return unix.Fstat(fd, &stat) == nil && stat.Nlink == 0
}
