package harness

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
)

// SmallDisk is a tmpfs with a small size limit.
type SmallDisk struct {
	Dir     string
	tb      testing.TB
	ballast string
}

// NewSmallDisk mounts a tmpfs of the given size and unmounts it when the test ends. Call it before
// starting the server that uses it, so that the server is stopped first. It skips the test unless
// it runs as root.
func NewSmallDisk(tb testing.TB, bytes int64) *SmallDisk {
	tb.Helper()
	if os.Geteuid() != 0 {
		Skip(tb, "mounting a small disk needs root")
	}
	d := &SmallDisk{Dir: tb.TempDir(), tb: tb}
	d.ballast = filepath.Join(d.Dir, "ballast")
	size := "size=" + strconv.FormatInt(bytes, 10)
	if err := syscall.Mount("chronos-test", d.Dir, "tmpfs", 0, size); err != nil {
		Missing(tb, "mount a tmpfs: %v; in a container this needs CAP_SYS_ADMIN", err)
	}
	tb.Cleanup(func() {
		if err := syscall.Unmount(d.Dir, 0); err != nil {
			tb.Errorf("unmount %s: %v", d.Dir, err)
		}
	})
	return d
}

// Free returns the free space in bytes.
func (d *SmallDisk) Free() int64 {
	d.tb.Helper()
	var stat syscall.Statfs_t
	if err := syscall.Statfs(d.Dir, &stat); err != nil {
		d.tb.Fatalf("statfs %s: %v", d.Dir, err)
	}
	return int64(stat.Bavail) * stat.Bsize
}

// Leave grows a filler file until only the given number of bytes is free.
func (d *SmallDisk) Leave(bytes int64) {
	d.tb.Helper()
	f, err := os.OpenFile(d.ballast, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		d.tb.Fatalf("make ballast: %v", err)
	}
	chunk := make([]byte, 64<<10)
	for excess := d.Free() - bytes; excess > 0 && err == nil; excess = d.Free() - bytes {
		_, err = f.Write(chunk[:min(excess, int64(len(chunk)))])
	}
	if errors.Is(err, syscall.ENOSPC) {
		err = nil // A running server has used the remaining space.
	}
	if closeErr := f.Close(); err == nil {
		err = closeErr
	}
	if err != nil {
		d.tb.Fatalf("write ballast: %v", err)
	}
}

// UseUpInodes lowers the disk's limit of inodes to the number that is in use.
func (d *SmallDisk) UseUpInodes() {
	d.tb.Helper()
	var stat syscall.Statfs_t
	err := syscall.Statfs(d.Dir, &stat)
	if err == nil {
		limit := "nr_inodes=" + strconv.FormatUint(stat.Files-stat.Ffree, 10)
		err = syscall.Mount("", d.Dir, "", syscall.MS_REMOUNT, limit)
	}
	if err != nil {
		d.tb.Fatalf("limit the inodes of %s: %v", d.Dir, err)
	}
}

// DropBallast deletes the filler file that Leave wrote.
func (d *SmallDisk) DropBallast() {
	d.tb.Helper()
	if err := os.Remove(d.ballast); err != nil {
		d.tb.Fatalf("remove ballast: %v", err)
	}
}

// ReadOnly remounts the disk read-only or writable. No file may be open for writing.
func (d *SmallDisk) ReadOnly(on bool) {
	d.tb.Helper()
	flags := uintptr(syscall.MS_REMOUNT)
	if on {
		flags |= syscall.MS_RDONLY
	}
	if err := syscall.Mount("", d.Dir, "", flags, ""); err != nil {
		d.tb.Fatalf("remount %s: %v", d.Dir, err)
	}
}
