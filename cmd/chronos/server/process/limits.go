package process

import (
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// Names of conditions that keep files from being opened.
const (
	FileHandles = "file_handles"
	diskFiles   = "disk_files"
)

// Limits are those of the machine and of whoever has started the process.
func Limits(dataDir string) []condition.Limit {
	memory := readMemory().needed()
	all := []condition.Limit{
		{
			Name: "go_memory", Used: memory, Max: goMemoryLimit(), Bytes: true,
			Of: "of GOMEMLIMIT are in use after a collection of garbage",
			Do: "raise GOMEMLIMIT: near it, the collector takes up to half of the processors",
		},
		{
			Name: "container_memory", Used: memory, Max: containerMemory(), Bytes: true,
			Of: "of the container's memory are in use after a collection of garbage",
			Do: "give the container more memory: the kernel ends a process that outgrows it",
		},
	}
	if handles, ok := readHandles(); ok {
		all = append(all, condition.Limit{
			Name: FileHandles, Used: handles.open, Max: handles.limit, Of: "file handles are open",
			Do: "raise the limit with ulimit -n, or LimitNOFILE of the systemd unit",
		})
	}
	if files, ok := DiskInodes(dataDir); ok {
		all = append(all, files)
	}
	return all
}

// DiskInodes is how many files there are on the disk, and for how many it has room.
func DiskInodes(dataDir string) (l condition.Limit, ok bool) {
	var volume unix.Statfs_t
	if err := unix.Statfs(dataDir, &volume); err != nil {
		return l, false
	}
	return condition.Limit{
		Name: diskFiles, Used: int64(volume.Files - volume.Ffree), Max: int64(volume.Files),
		Of: "files that the disk has room for exist",
		Do: "delete files there, or make the file system anew with more inodes",
	}, true
}

// DiskSpace is unknown where the system does not say.
func DiskSpace(dataDir string) condition.Space {
	usage, err := vfs.OS().GetDiskUsage(dataDir)
	if err != nil {
		return condition.Space{}
	}
	return condition.Space{Free: int64(usage.AvailBytes), Total: int64(usage.TotalBytes)}
}
