package vfs

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// unreserved lists the statfs types of file systems on which fallocate does not guarantee space,
// because they write every block to a new location or are remote.
var unreserved = []int64{
	unix.BTRFS_SUPER_MAGIC, unix.NFS_SUPER_MAGIC, unix.SMB_SUPER_MAGIC, unix.CIFS_SUPER_MAGIC,
	unix.SMB2_SUPER_MAGIC, unix.FUSE_SUPER_MAGIC, unix.V9FS_MAGIC, unix.CEPH_SUPER_MAGIC,
	unix.NILFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC,
	0x2fc12fc1, // ZFS
	0xca451a4e, // bcachefs
}

// reserves checks the type of dir's file system, and then probes whether it supports fallocate.
func reserves(dir string) (bool, error) {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return false, pathError("statfs", dir, err)
	}
	if slices.Contains(unreserved, stat.Type) {
		return false, nil
	}
	f, err := os.CreateTemp(dir, "reserves-*.tmp")
	if IsShortage(err) {
		return true, nil // Cannot probe now. The other common file systems do reserve space.
	}
	if err != nil {
		return false, err
	}
	err = unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_KEEP_SIZE, 0, DirectAlign)
	if err := errors.Join(f.Close(), os.Remove(f.Name())); err != nil {
		return false, fmt.Errorf("probe whether %s can reserve space: %w", dir, err)
	}
	return !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.ENOSYS), nil
}
