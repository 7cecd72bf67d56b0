package cluster

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// CheckRaftLogs returns an error if Open would fail because a Raft log lacks files. Unlike Open, it
// changes nothing. journaled names the logs with entries in the commit journal.
func (b *Broker) CheckRaftLogs(v *inventory.Inventory, journaled []string) error {
	faults := map[string]error{}
	for _, name := range v.Names() {
		dir := b.disk.FS.PathJoin(b.disk.Dir, name)
		if !strings.HasPrefix(name, datadir.Groups+"/") || !datadir.IsLogName(name) ||
			!b.isMissing(dir+raftgroup.CorruptSuffix) {
			continue
		}
		o := log.Options{FS: b.disk.FS, Name: name, Inventory: v}
		err := log.CheckFiles(dir, o, slices.Contains(journaled, name))
		if err == nil {
			err = log.CheckEnd(dir, o)
		}
		if errors.Is(err, log.ErrCorrupt) {
			faults[name] = err
		}
	}
	if len(faults) == 0 || b.o.AcceptLoss {
		return nil
	}
	if err := faults[raftLogDir(metadata.MetadataGroup, 0)]; err != nil {
		return fmt.Errorf("open the metadata's Raft log: %w", err)
	}
	image, err := metadata.Inspect(b.disk.FS, b.disk.FS.PathJoin(b.disk.Dir, datadir.Metadata))
	if err != nil {
		return nil // Opening the metadata reports that.
	}
	for _, g := range image.ReplicaGroups() {
		own, ok := b.ownMember(g)
		name := raftLogDir(g.ID, 0)
		if own.Incarnation != b.identity().Incarnation {
			name = raftLogDir(g.ID, own.Incarnation)
		}
		switch dir, err := b.disk.FS.PathJoin(b.disk.Dir, name), faults[name]; {
		case !ok || err == nil:
		case g.HasOneReplica() && g.Partitions > 0:
			return onlyRaftLogError(g, dir, err)
		case b.isMissing(dir): // Only a log that has a directory is replaced.
			return fmt.Errorf("open the Raft log of replica group %d: %w", g.ID, err)
		}
	}
	return nil
}

func (b *Broker) isMissing(path string) bool {
	_, err := b.disk.FS.Stat(path)
	return errors.Is(err, fs.ErrNotExist)
}

// checkRaftLog refuses a start that would replace the Raft log of an only replica merely because
// files are missing or outdated. Returning them would no longer help afterwards.
func (b *Broker) checkRaftLog(g *metadata.ReplicaGroup, name string) error {
	if b.isOpen.Load() || !g.HasOneReplica() || g.Partitions == 0 {
		return nil
	}
	dir := b.disk.FS.PathJoin(b.disk.Dir, name)
	if _, err := b.disk.FS.Stat(dir + raftgroup.CorruptSuffix); err == nil {
		return nil // A crash has interrupted the replacement of a corrupt log.
	}
	err := findLostFiles(dir, log.Options{FS: b.disk.FS, Name: name, Inventory: b.node.Inventory})
	switch {
	case !errors.Is(err, log.ErrCorrupt):
		return nil // Opening the log reports any other error.
	case b.o.AcceptLoss:
		return b.disk.FS.MkdirAll(dir, 0o755) // Only a log that has a directory is replaced.
	}
	return onlyRaftLogError(g, dir, err)
}

func onlyRaftLogError(g *metadata.ReplicaGroup, dir string, err error) error {
	return fmt.Errorf("the Raft log of replica group %d, which has no other replica, is incomplete: "+
		"%s. Put the original of %s back, and start again. If it is lost, start once with --accept-loss "+
		"and run chronos cluster recover, which keeps the partitions' records", g.ID, err.Error(), dir)
}

// findLostFiles is log.Check without the errors for corrupt batches, which have no original.
func findLostFiles(dir string, o log.Options) error {
	err := log.Check(dir, o, nil)
	if corrupt, ok := errors.AsType[*log.CorruptError](err); ok && !errors.Is(err, batch.ErrShort) {
		if _, statErr := o.FS.Stat(corrupt.File); statErr == nil {
			return log.CheckFiles(dir, o, false)
		}
	}
	return err
}
