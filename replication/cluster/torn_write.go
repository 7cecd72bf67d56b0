package cluster

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// MarkTornWrites calls raftgroup.RecordTornWrite for each Raft log in a data directory whose last
// write the commit journal may have lost. It must run before the journal is reused.
func MarkTornWrites(disk Disk, j *journal.Journal) error {
	dir := disk.FS.PathJoin(disk.Dir, datadir.Groups)
	names, err := disk.FS.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("list the Raft logs in %s: %w", dir, err)
	}
	for _, name := range names {
		path := disk.FS.PathJoin(dir, name)
		if !j.MayHaveLostLastWrite(datadir.Groups + "/" + name) {
			continue
		}
		info, err := disk.FS.Stat(path)
		if err == nil && info.IsDir() {
			err = raftgroup.RecordTornWrite(disk.FS, path)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// isGone reports whether a member of a Raft group was removed or replaced.
func (b *Broker) isGone(id metadata.ReplicaGroupID, peer raftgroup.MemberID) bool {
	image := b.store.Image()
	if g := image.ReplicaGroup(id); g != nil {
		current, ok := g.MemberOn(topology.NodeOf(peer))
		if ok && replaces(topology.MemberID(current), peer) {
			return true
		}
	}
	return image.IsRemoved(topology.MemberOf(peer))
}
