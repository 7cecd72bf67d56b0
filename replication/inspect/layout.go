package inspect

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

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
	// sources has the origin of each Raft group in which the broker is a successor of a regroup.
	sources map[metadata.ReplicaGroupID]metadata.Origin
	// deleted has the directories of deleted topics, without an incarnation suffix.
	deleted map[string]bool
	// departed has those of the partitions that a broker has no replica of, and left has the names of
	// their Raft groups. A broker removes such directories after a move.
	departed, left map[string]bool
}

// partitionDir identifies the partition that a directory belongs to.
type partitionDir struct {
	name  string // topic and partition
	meta  *metadata.PartitionMeta
	topic *metadata.Topic
	group *metadata.ReplicaGroup // nil on a single node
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
		departed: map[string]bool{}, left: map[string]bool{},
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
	// The callers list the same directory, and report if that fails.
	names, _ := fsys.List(fsys.PathJoin(dataDir, datadir.Topics))
	present := datadir.Incarnations(names, image)
	f.sources = sourcesOf(image, self)
	for _, t := range image.Topics() {
		for i := range t.Partitions {
			id, stem := t.Partitions[i].Group, datadir.PartitionDir(t.ID, int32(i))
			incarnation, ok := suffixes[id]
			if found, exists := present[stem]; exists && len(f.sources[id]) > 0 {
				incarnation = found // A regroup does not rename directories.
			}
			if ok || !image.IsCluster() {
				subdir := datadir.WithIncarnation(stem, incarnation)
				f.partitions[subdir] = partitionDir{
					fmt.Sprintf("%s-%d", t.Name, i), &t.Partitions[i], t, image.ReplicaGroup(id),
				}
			} else if len(suffixes) > 0 {
				f.departed[datadir.PartitionDir(t.ID, int32(i))] = true
				f.left[fmt.Sprint(t.Partitions[i].Group)] = true
			}
		}
	}
	return f, nil
}

// sourcesOf returns the origins of the Raft groups whose partitions a broker has taken over in a
// regroup.
func sourcesOf(
	image *metadata.Image, self datadir.Identity,
) map[metadata.ReplicaGroupID]metadata.Origin {
	sources := map[metadata.ReplicaGroupID]metadata.Origin{}
	for _, g := range image.ReplicaGroups() {
		if m, ok := g.ReplicaOn(self.Node); ok && slices.Contains(g.Origin.Successors(), m) {
			sources[g.ID] = g.Origin
		}
	}
	return sources
}

// hasRaftLog reports whether names, the directories in datadir.Groups, include the Raft log of a
// group or those of the former groups from which the broker will create it.
func (f *layout) hasRaftLog(id metadata.ReplicaGroupID, names []string) bool {
	isMissing := func(s metadata.Source) bool {
		return !slices.ContainsFunc(names, func(name string) bool {
			return datadir.WithoutIncarnation(name) == fmt.Sprint(s.Group)
		})
	}
	return slices.Contains(names, f.groups[id]) ||
		len(f.sources[id]) > 0 && !slices.ContainsFunc(f.sources[id], isMissing)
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

// isDeleted reports whether a directory in datadir.Topics belongs to a deleted topic, or to a
// replica that has moved away.
func (f *layout) isDeleted(subdir string) bool { return f.whyDeleted(subdir) != "" }

func (f *layout) whyDeleted(subdir string) string {
	switch stem := datadir.WithoutIncarnation(subdir); {
	case f.deleted[subdir] || f.isBroker && f.deleted[stem]:
		return "its topic was deleted"
	case f.departed[stem]:
		return "its replica has moved to another broker"
	}
	return ""
}
