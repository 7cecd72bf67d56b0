package inspect

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// folders are those that the metadata of a data directory names now.
type folders struct {
	isBroker bool
	// partitions are those in datadir.Topics. A broker has only those of its groups.
	partitions map[string]partitionFolder
	// groups has the folder in datadir.Groups of each group that a broker is a member of.
	groups map[metadata.ReplicaGroupID]string
	// deleted are those of topics that are deleted, without a life.
	deleted map[string]bool
}

// partitionFolder says whose a folder is.
type partitionFolder struct {
	name string // topic and partition
	meta *metadata.PartitionMeta
}

// isBroker says whether a data directory is a broker's.
func isBroker(fsys vfs.FS, dataDir string) bool {
	_, err := fsys.Stat(fsys.PathJoin(dataDir, datadir.Broker))
	return !errors.Is(err, fs.ErrNotExist)
}

// namedFolders reads the metadata. With an error it names none.
func namedFolders(fsys vfs.FS, dataDir string) (folders, error) {
	f := folders{
		isBroker: isBroker(fsys, dataDir), partitions: map[string]partitionFolder{},
		groups: map[metadata.ReplicaGroupID]string{}, deleted: map[string]bool{},
	}
	image, err := metadata.Inspect(fsys, fsys.PathJoin(dataDir, datadir.Metadata))
	if err != nil {
		return f, err
	}
	// If this fails, the broker is in no group. Verify names the file.
	self, _ := datadir.ReadIdentity(fsys, fsys.PathJoin(dataDir, datadir.Broker))
	renewals := renewalsOf(image, self)
	for id, life := range renewals {
		f.groups[id] = datadir.Renewed(fmt.Sprint(id), life)
	}
	for _, t := range image.Deleted() {
		for i := range t.Partitions {
			f.deleted[datadir.PartitionFolder(t.ID, int32(i))] = true
		}
	}
	for _, t := range image.Topics() {
		for i := range t.Partitions {
			if life, ok := renewals[t.Partitions[i].Group]; ok || !image.IsCluster() {
				folder := datadir.Renewed(datadir.PartitionFolder(t.ID, int32(i)), life)
				f.partitions[folder] = partitionFolder{fmt.Sprintf("%s-%d", t.Name, i), &t.Partitions[i]}
			}
		}
	}
	return f, nil
}

// renewalsOf returns the groups that a broker is in, each with the life that its folders are named
// by.
func renewalsOf(
	image *metadata.Image, self datadir.Identity,
) map[metadata.ReplicaGroupID]metadata.Life {
	renewals := map[metadata.ReplicaGroupID]metadata.Life{}
	if self.Life == 0 {
		return renewals
	}
	for _, g := range image.ReplicaGroups() {
		switch m, ok := g.MemberOn(self.Node); {
		case g.ID == metadata.MetadataGroup, ok && m.Life == self.Life:
			renewals[g.ID] = 0
		case ok && m.Life > self.Life:
			renewals[g.ID] = m.Life
		}
	}
	return renewals
}

// isDeleted says that a folder in datadir.Topics is of a deleted topic.
func (f *folders) isDeleted(folder string) bool {
	return f.deleted[folder] || f.isBroker && f.deleted[datadir.WithoutLife(folder)]
}
