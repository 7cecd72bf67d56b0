package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"
)

// DiskSpace describes the file system of a broker's data directory, in bytes.
type DiskSpace struct {
	Total int64 `json:"total"`
	Free  int64 `json:"free"`
	// Room is what copies of replicas may take before they pause. Free excludes the disk reserve.
	Room int64 `json:"room"`
}

// diskBytesMax is more than any disk holds, and small enough that sums cannot overflow. Network
// file systems without a limit report more.
const diskBytesMax = 1 << 54

var diskSpaceMethod = Method[struct{}, DiskSpace]{
	Name: "disk space", Timeout: time.Second,
	CheckResponse: func(d DiskSpace) error {
		if min(d.Total, d.Free, d.Room) < 0 || max(d.Total, d.Free, d.Room) > diskBytesMax {
			return errors.New("the size of a disk is out of range")
		}
		return nil
	},
}

// AskDisks asks all brokers for their disk space. wait takes two seconds at most. Its result has no
// entry for a broker that is down or does not respond.
func (b *Broker) AskDisks() (wait func(context.Context) map[int32]DiskSpace) {
	nodes, _ := b.peers.Running(WorkingDisk)
	calls := diskSpaceMethod.Each(b.peers, ToAll(nodes, &struct{}{}))
	return func(ctx context.Context) map[int32]DiskSpace {
		disks, _ := calls.Responses(ctx)
		maps.DeleteFunc(disks, func(_ int32, d DiskSpace) bool { return d.Total == 0 })
		return disks
	}
}

func (b *Broker) localDiskSpace(context.Context, *struct{}) (DiskSpace, error) {
	usage, err := b.disk.FS.GetDiskUsage(b.disk.Dir)
	if err != nil {
		return DiskSpace{}, fmt.Errorf("get the free space of %s: %w", b.disk.Dir, err)
	}
	free := int64(min(usage.AvailBytes, diskBytesMax))
	d := DiskSpace{Total: int64(min(usage.TotalBytes, diskBytesMax)), Free: free, Room: free}
	if u := b.node.Reserve.Usage(); u.Size > 0 {
		u.Total, u.Free = d.Total, d.Free
		d.Room = max(0, u.Room())
	}
	return d, nil
}
