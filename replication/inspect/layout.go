package inspect

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// layout lists the directories that the metadata expects.
type layout struct {
	isBroker bool
	// partitions has the directories in datadir.Topics. A broker has only the partitions of its own
	// Raft groups.
	partitions map[string]partitionDir
	// groups has the directory in datadir.Groups for each of the broker's Raft groups.
	groups map[metadata.ReplicaGroupID]string
	// deleted has the directories of deleted topics, without an incarnation suffix.
	deleted map[string]bool
}

// partitionDir identifies the partition that a directory belongs to.
type partitionDir struct {
	name string // topic and partition
	meta *metadata.PartitionMeta
}

// isBroker reports whether a data directory belongs to a broker of a cluster.
func isBroker(fsys vfs.FS, dataDir string) bool {
	_, err := fsys.Stat(fsys.PathJoin(dataDir, datadir.Broker))
	return !errors.Is(err, fs.ErrNotExist)
}

// expectedLayout reads the metadata. After an error the layout is empty.
func expectedLayout(fsys vfs.FS, dataDir string) (layout, error) {
	f := layout{
		isBroker: isBroker(fsys, dataDir), partitions: map[string]partitionDir{},
		groups: map[metadata.ReplicaGroupID]string{}, deleted: map[string]bool{},
	}
	image, err := metadata.Inspect(fsys, fsys.PathJoin(dataDir, datadir.Metadata))
	if err != nil {
		return f, err
	}
	// If this fails, the broker is treated as a member of no Raft group. Verify reports the file.
	self, _ := datadir.ReadIdentity(fsys, fsys.PathJoin(dataDir, datadir.Broker))
	suffixes := suffixesOf(image, self)
	for id, incarnation := range suffixes {
		f.groups[id] = datadir.WithIncarnation(fmt.Sprint(id), incarnation)
	}
	for _, t := range image.Deleted() {
		for i := range t.Partitions {
			f.deleted[datadir.PartitionDir(t.ID, int32(i))] = true
		}
	}
	for _, t := range image.Topics() {
		for i := range t.Partitions {
			if incarnation, ok := suffixes[t.Partitions[i].Group]; ok || !image.IsCluster() {
				subdir := datadir.WithIncarnation(datadir.PartitionDir(t.ID, int32(i)), incarnation)
				f.partitions[subdir] = partitionDir{fmt.Sprintf("%s-%d", t.Name, i), &t.Partitions[i]}
			}
		}
	}
	return f, nil
}

// suffixesOf maps each of a broker's Raft groups to the incarnation suffix of its directories, or
// to 0 if they have none.
func suffixesOf(
	image *metadata.Image, self datadir.Identity,
) map[metadata.ReplicaGroupID]metadata.DiskIncarnation {
	suffixes := map[metadata.ReplicaGroupID]metadata.DiskIncarnation{}
	if self.Incarnation == 0 {
		return suffixes
	}
	for _, g := range image.ReplicaGroups() {
		switch m, ok := g.ReplicaOn(self.Node); {
		case g.ID == metadata.MetadataGroup, ok && m.Incarnation == self.Incarnation:
			suffixes[g.ID] = 0
		case ok && m.Incarnation > self.Incarnation:
			suffixes[g.ID] = m.Incarnation
		}
	}
	return suffixes
}

// isDeleted reports whether a directory in datadir.Topics belongs to a deleted topic.
func (f *layout) isDeleted(subdir string) bool {
	return f.deleted[subdir] || f.isBroker && f.deleted[datadir.WithoutIncarnation(subdir)]
}
