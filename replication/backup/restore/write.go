package restore

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// This file changes the data directory. The state of the restore says meanwhile that it is not
// complete, so no server sees a step's result before all steps are durable.

const (
	// removedSuffix is added to a partition's directory before its files are removed, so that a crash
	// cannot leave a part of a log under the real name.
	removedSuffix = ".removed"
	// checkpointBytes is how much of a log is appended between two checkpoints. They let the disk work
	// during the restore, and bound both the memory for indexes and the scan after a crash.
	checkpointBytes = 64 << 20
)

// removeUnwanted removes the metadata, the Raft logs and the partitions that are not kept.
func (r *run) removeUnwanted() error {
	fsys, topics := r.o.FS, r.path(datadir.Topics)
	for _, name := range []string{datadir.Metadata, datadir.Groups, datadir.Broker} {
		if err := fsys.RemoveAll(r.path(name)); err != nil {
			return err
		}
	}
	if err := fsys.MkdirAll(topics, 0o755); err != nil {
		return err
	}
	names, err := fsys.List(topics)
	if err != nil {
		return err
	}
	kept := map[string]bool{}
	for _, p := range r.replicas {
		kept[p.dirName()] = !p.isDamaged
	}
	slices.Sort(names)
	var removed []string
	for _, name := range slices.Backward(names) { // A leftover comes before the name that it had.
		path := fsys.PathJoin(topics, name)
		switch {
		case strings.HasSuffix(name, removedSuffix):
			err = errors.Join(err, fsys.SyncDir(topics), fsys.RemoveAll(path))
		case !kept[name]:
			err = errors.Join(err, fsys.Rename(path, path+removedSuffix))
			removed = append(removed, path+removedSuffix)
		}
	}
	if err = errors.Join(err, fsys.SyncDir(topics)); err != nil {
		return err
	}
	for _, path := range removed {
		err = errors.Join(err, fsys.RemoveAll(path))
	}
	return err
}

// makePartitionDirs durably creates the directories of all partitions.
func (r *run) makePartitionDirs() error {
	for _, p := range r.replicas {
		if err := r.o.FS.MkdirAll(r.logDir(p, int(progress.PartitionLog)), 0o755); err != nil {
			return err
		}
	}
	return errors.Join(r.o.FS.SyncDir(r.path(datadir.Topics)), r.o.FS.SyncDir(r.o.DataDir))
}

// openLog opens a log of the partition. isClean means that its files are known to be durable.
func (r *run) openLog(p *replica, kind int, isClean bool) (*log.Log, error) {
	o := log.Options{FS: r.o.FS, Clock: r.o.Clock, CleanShutdown: isClean, EpochsWithBatches: true}
	if kind == int(progress.PartitionLog) {
		o.DirState = log.DirDurable
	}
	l, err := log.Open(r.logDir(p, kind), o)
	if err == nil {
		partition.SetLimits(progress.LogKind(kind), l, p.config)
	}
	return l, err
}

// writePartition applies the plan for a partition. The producer snapshot comes last: while it
// exists, the transaction index matches it.
func (r *run) writePartition(ctx context.Context, p *replica) error {
	const main, staging = int(progress.PartitionLog), int(progress.Staging)
	if p.isCurrent {
		return nil
	}
	previous, err := r.readSnapshot(p)
	if err != nil {
		return err
	}
	if previous != nil && (!p.steps[main].keeps || r.isOlder || len(p.Producers) == 0) {
		err := errors.Join(r.o.FS.Remove(r.snapshotPath(p)), r.o.FS.SyncDir(r.logDir(p, main)))
		if err != nil {
			return err
		}
	}
	if !p.steps[main].keeps {
		previous = nil
	}
	_, err = r.o.FS.Stat(r.logDir(p, staging))
	if p.Logs[staging].End > 0 || !errors.Is(err, fs.ErrNotExist) {
		if err := r.writeLog(ctx, p, staging, func(*log.Log) error { return nil }); err != nil {
			return err
		}
	}
	err = r.writeLog(ctx, p, main, func(l *log.Log) error {
		return partition.RestoreAborted(r.writing(ctx), r.o.FS, r.logDir(p, main), l, previous,
			p.Producers)
	})
	if err != nil || len(p.Producers) == 0 {
		return err
	}
	return r.o.FS.WriteFileAtomic(r.snapshotPath(p), p.Producers)
}

// writeLog makes a log equal to that of the backup, calls finish, and closes the log.
func (r *run) writeLog(
	ctx context.Context, p *replica, kind int, finish func(*log.Log) error,
) error {
	// The plan has opened and closed a log that is kept.
	want, keeps := &p.Logs[kind], p.steps[kind].keeps
	l, err := r.openLog(p, kind, keeps)
	if err != nil {
		return err
	}
	start := want.Start
	if len(want.Chunks) > 0 {
		start = min(start, want.Chunks[0].First)
	}
	switch {
	case keeps && l.End() > want.End:
		err = l.Truncate(want.End)
	case !keeps && (start > 0 || l.End() > 0 || l.GapsBelow() > 0 || l.LastEpoch() > 0):
		err = l.Reset(start)
	}
	if err == nil {
		err = r.appendChunks(ctx, l, p.missing(kind), want)
	}
	if err == nil && l.End() != want.End {
		err = fmt.Errorf("the chunks end at offset %d, but the manifest has %d", l.End(), want.End)
	}
	if err == nil {
		err = l.AdvanceStart(want.Start)
	}
	if err == nil {
		err = finish(l)
	}
	return errors.Join(err, l.Close())
}

func (r *run) appendChunks(
	ctx context.Context, l *log.Log, all []backup.Chunk, want *backup.Log,
) error {
	var checkpoints errgroup.Group
	checkpoints.SetLimit(1)
	unsynced := 0
	err := r.chunks.each(ctx, all, func(c backup.Chunk, data []byte) (err error) {
		if _, data, err = splitAt(data, l.End()); err == nil {
			_, err = l.AppendAsFollower(data, want.GapsBelow)
		}
		if err != nil {
			return fmt.Errorf("chunk %s: %w", c.SHA256, err)
		}
		unsynced += len(data)
		if unsynced < checkpointBytes {
			return nil
		}
		if unsynced = 0; r.o.Workers == 1 {
			return l.Checkpoint()
		}
		checkpoints.Go(l.Checkpoint)
		return nil
	})
	return errors.Join(err, checkpoints.Wait())
}

// writeMetadata writes the metadata and, for a broker, its identity and its Raft logs.
func (r *run) writeMetadata(clusterID string) error {
	image, _, err := metadata.Apply(r.image, metadata.Command{
		FormatCluster: &metadata.FormatCluster{ClusterID: clusterID, Node: r.image.Node()},
	})
	if err != nil {
		return err
	}
	err = metadata.CreateStore(metadata.StoreOptions{
		FS: r.o.FS, Dir: r.path(datadir.Metadata), Clock: r.o.Clock, Logger: zap.NewNop(),
		Replicated: image.IsCluster(),
	}, image)
	if err != nil || !image.IsCluster() {
		return err
	}
	disk := cluster.RestoredDisk{
		FS: r.o.FS, Dir: r.o.DataDir, Node: r.o.NodeID, Image: image,
		Positions: map[metadata.ReplicaGroupID]map[raftgroup.PartitionID]raftgroup.Position{},
		Log:       log.Options{FS: r.o.FS, Clock: r.o.Clock},
	}
	for _, p := range r.replicas {
		if disk.Positions[p.meta.Group] == nil {
			disk.Positions[p.meta.Group] = map[raftgroup.PartitionID]raftgroup.Position{}
		}
		disk.Positions[p.meta.Group][raftgroup.PartitionID(p.meta.Number)] = partition.RestoredPosition(
			p.Producers, p.Logs[progress.PartitionLog].Start, p.uploads.State)
	}
	return disk.Write()
}
