package cluster

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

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
