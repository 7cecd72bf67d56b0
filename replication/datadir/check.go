package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file has the rules by which both a start and a verification compare the metadata with the
// rest of a data directory.

// CleanStop is the file which records that all logs were closed cleanly, and the number of metadata
// commands at that time. CleanStopText is part of the on-disk format and must not be reworded.
const CleanStop, CleanStopText = "clean-stop", "closed cleanly after %d metadata commands\n"

// StartsRow names the row of the inventory that counts the starts of a single node.
const StartsRow = "starts"

// Contents is a data directory with its inventory.
type Contents struct {
	FS        vfs.FS
	Dir       string
	Inventory *inventory.Inventory
}

// CheckMetadata returns metadata.ErrOutdated unless a single node's metadata, which has end
// commands, is current. image is nil if there is no metadata. isJournalClean comes from
// journal.Check.
func (c Contents) CheckMetadata(
	image *metadata.Image, end batch.Offset, isJournalClean bool,
) error {
	path := c.FS.PathJoin(c.Dir, Metadata)
	noted, stopped := batch.Offset(c.Inventory.Number(Metadata)), batch.Offset(-1)
	if text, err := c.FS.ReadFile(c.FS.PathJoin(c.Dir, CleanStop)); err == nil && noted == 0 {
		_, _ = fmt.Sscanf(string(text), CleanStopText, &stopped) // A corrupt file proves nothing.
	}
	if had := max(noted, stopped); end < had {
		return fmt.Errorf("%s %w: it has %d of at least %d commands",
			path, metadata.ErrOutdated, end, had)
	}
	if c.Inventory.Get(clusterRow(image)) != nil || end == stopped && isJournalClean {
		return nil // Unknown directories are leftovers.
	}
	unknown, err := c.UnknownPartitions(image)
	if len(unknown) == 0 {
		return err
	}
	return fmt.Errorf("%s %w: it does not know %d of the partitions that have files, such as %s (if "+
		"those are leftovers, move them away)", path, metadata.ErrOutdated, len(unknown), unknown[0])
}

// clusterRow names the row that tells the metadata of this directory from that of another cluster.
func clusterRow(image *metadata.Image) string {
	if image == nil {
		return ""
	}
	return "cluster:" + image.ClusterID()
}

// NoteMetadata records that the metadata has durably applied end commands.
func (c Contents) NoteMetadata(image *metadata.Image, end batch.Offset) {
	c.Inventory.Set(clusterRow(image), 1)
	c.Inventory.Raise(StartsRow, int64(image.Starts()))
	c.Inventory.Raise(Metadata, int64(end))
	c.Inventory.Save()
}

// UnknownPartitions returns the paths of the partition directories that have files, and belong to
// no topic. A crash leaves only empty ones, during the creation of a topic.
func (c Contents) UnknownPartitions(image *metadata.Image) (paths []string, _ error) {
	dir := c.FS.PathJoin(c.Dir, Topics)
	names, err := c.FS.List(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list %s: %w", dir, err)
	}
	counts := map[metadata.TopicID]int{}
	if image != nil {
		for _, t := range slices.Concat(image.Topics(), image.Incoming(), image.Deleted()) {
			counts[t.ID] = len(t.Partitions)
		}
	}
	for _, name := range names {
		if id, index, ok := ParsePartitionDir(name); ok && int(index) >= counts[id] {
			if files, _ := c.FS.List(c.FS.PathJoin(dir, name)); len(files) > 0 {
				paths = append(paths, c.FS.PathJoin(dir, name))
			}
		}
	}
	slices.Sort(paths)
	return paths, nil
}

// IsLogName reports whether a name in the inventory is that of a log.
func IsLogName(name string) bool {
	return strings.Contains(name, "/") && !strings.HasSuffix(name, "*")
}

// DeadLogs returns a function that reports whether the log with a name has been deleted, has moved
// away from the node, or has been replaced by a rebuilt replica. The image has at least end
// commands. If it is outdated, no log counts as dead.
func (c Contents) DeadLogs(image *metadata.Image, end batch.Offset, node int32) func(string) bool {
	isCurrent := int64(end) >= c.Inventory.Number(Metadata)
	newest := map[string]map[string]metadata.DiskIncarnation{}
	if image.IsCluster() {
		for _, parent := range []string{Topics, Groups} {
			names, _ := c.FS.List(c.FS.PathJoin(c.Dir, parent)) // Without a list, fewer logs are dead.
			newest[parent] = Incarnations(names, image)
		}
	}
	return func(name string) bool {
		parent, dir := splitLogName(name)
		if !isCurrent || parent != Topics && parent != Groups {
			return false
		}
		isReplaced := IncarnationOf(dir) < newest[parent][WithoutIncarnation(dir)]
		return isReplaced || Replicas(image, node, name) == 0
	}
}

func splitLogName(name string) (parent, dir string) {
	parent, rest, _ := strings.Cut(name, "/")
	dir, _, _ = strings.Cut(rest, "/")
	return parent, dir
}

// Replicas returns the number of replicas of the log with a name, or 0 if the node has none of
// them.
func Replicas(image *metadata.Image, node int32, name string) int {
	parent, dir := splitLogName(name)
	var group metadata.ReplicaGroupID
	if parent == Topics {
		id, index, _ := ParsePartitionDir(dir)
		t := image.TopicByID(id)
		if t == nil || int(index) >= len(t.Partitions) {
			return 0
		}
		group = t.Partitions[index].Group
	} else {
		number, _ := strconv.ParseUint(WithoutIncarnation(dir), 10, 32)
		group = metadata.ReplicaGroupID(number)
	}
	g := image.ReplicaGroup(group)
	if !image.IsCluster() {
		return 1
	} else if g == nil {
		return 0
	}
	if _, ok := g.ReplicaOn(node); !ok && group != metadata.MetadataGroup {
		return 0
	}
	return len(g.Members)
}
