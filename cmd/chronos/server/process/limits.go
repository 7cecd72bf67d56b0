package process

import (
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// Names of the health conditions for exhausted file descriptors and inodes.
const (
	FDCondition    = "file_handles"
	inodeCondition = "disk_files"
)

// Limits returns the usage of memory, file descriptors and inodes, whose limits are set outside the
// server.
func Limits(dataDir string) []condition.Limit {
	m := readMemory()
	all := []condition.Limit{
		{
			Name: "go_memory", Title: "Memory (GOMEMLIMIT)",
			Used: m.needed(), Max: goMemoryLimit(), Bytes: true,
			Suffix: "of GOMEMLIMIT are in use after garbage collection",
			Remedy: "raise GOMEMLIMIT: near the limit, the garbage collector uses up to half of the CPU " +
				"time",
		},
		{
			Name: "container_memory", Title: "Container memory",
			// Mapped memory beyond the buffers is the cache, which gives way.
			Used: m.needed() + min(m.mapped, buffersBytes), Max: containerMemory(), Bytes: true,
			Suffix: "of the container's memory are in use after garbage collection",
			Remedy: "give the container more memory: the kernel's OOM killer ends a process that exceeds " +
				"the limit",
		},
	}
	if fds, ok := readFDs(); ok {
		all = append(all, condition.Limit{
			Name: FDCondition, Title: "File descriptors",
			Used: fds.open, Max: fds.limit, Suffix: "file descriptors are open",
			Remedy: "raise the limit with ulimit -n, or LimitNOFILE of the systemd unit",
		})
	}
	if files, ok := DiskInodes(dataDir); ok {
		all = append(all, files)
	}
	return all
}

// DiskInodes returns the inode usage of the file system that holds dataDir.
func DiskInodes(dataDir string) (l condition.Limit, ok bool) {
	var volume unix.Statfs_t
	if err := unix.Statfs(dataDir, &volume); err != nil {
		return l, false
	}
	return condition.Limit{
		Name: inodeCondition, Title: "Inodes",
		Used: int64(volume.Files - volume.Ffree), Max: int64(volume.Files),
		Suffix: "inodes are in use",
		Remedy: "delete files on the data directory's file system, or recreate it with more inodes",
	}, true
}

// DiskSpace returns the space on the file system that holds dataDir, or the zero value if it is
// unknown.
func DiskSpace(dataDir string) condition.Space {
	usage, err := vfs.OS().GetDiskUsage(dataDir)
	if err != nil {
		return condition.Space{}
	}
	return condition.Space{Free: int64(usage.AvailBytes), Total: int64(usage.TotalBytes)}
}
