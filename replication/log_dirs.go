package replication

import (
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// LogDir is the data directory with the partitions in it.
type LogDir struct {
	Path string
	// TotalBytes and UsableBytes describe the volume. They are -1 if unknown.
	TotalBytes, UsableBytes int64
	Partitions              []PartitionFiles
}

// PartitionFiles describes the disk usage of one partition.
type PartitionFiles struct {
	Topic string
	Index int32
	Path  string // the partition's directory
	// Bytes is the size of both logs, or -1 if the partition is offline.
	Bytes int64
	// Offline is the reason why the partition is offline, or nil.
	Offline *partition.OfflineError
}

// LogDir describes the data directory. It lists the local partitions for which wanted returns true,
// sorted by topic name.
func (m *Manager) LogDir(wanted func(topic string, index int32) bool) LogDir {
	d := LogDir{Path: m.o.DataDir, TotalBytes: -1, UsableBytes: -1}
	if usage, err := m.o.FS.GetDiskUsage(m.o.DataDir); err == nil {
		d.TotalBytes, d.UsableBytes = int64(usage.TotalBytes), int64(usage.AvailBytes)
	}
	for _, t := range m.Image().Topics() {
		for i := range t.Partitions {
			index := int32(i)
			isHere := m.broker == nil || m.broker.Member(t.Partitions[i].Group) != nil
			if isHere && wanted(t.Name, index) {
				d.Partitions = append(d.Partitions, m.partitionFiles(t, index))
			}
		}
	}
	return d
}

func (m *Manager) partitionFiles(t *metadata.Topic, index int32) PartitionFiles {
	f := PartitionFiles{
		Topic: t.Name, Index: index, Path: m.partitionDir(t.ID, index), Bytes: -1,
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	slots := m.mu.slots[t.ID]
	if int(index) >= len(slots) {
		f.Bytes = 0 // The topic has just been deleted.
		return f
	}
	s := slots[index]
	f.Path, f.Offline = m.dirOf(openTask{t, index, &s}), s.offline
	if s.isServed() {
		f.Bytes = s.partition.DiskBytes()
	}
	return f
}
