package replication

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// UnshareOptions configure Unshare. All fields but OnObstacles are required.
type UnshareOptions struct {
	FS      vfs.FS
	DataDir string
	Clock   clock.Clock
	// Partitions maps the directories in datadir.Topics to the names of their partitions. It omits
	// those that the next start removes.
	Partitions func() (map[string]string, error)
	// OnProgress reports how many bytes of shared files have been emptied.
	OnProgress func(done, total int64)
	// OnObstacles gets the reasons, if any, for which version 0.3.0 will refuse a single node.
	OnObstacles func([]string)
}

// Unshare gives the data directory of a stopped node the format that has no shared files. It can
// be repeated after any interruption, and a server can open the directory at every step. It copies
// nothing if a segment with shared bytes is corrupt, or if a topic is tiered.
func Unshare(ctx context.Context, o UnshareOptions) (wasShared bool, err error) {
	if err := log.InspectFormat(o.FS, o.DataDir); err != nil {
		return false, err
	}
	lock, err := vfs.LockDir(o.FS, o.DataDir, vfs.Holder{Pid: os.Getpid(), Started: o.Clock.Now()})
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	if isShared, err := log.HasSharedFormat(o.FS, o.DataDir); err != nil {
		return false, err
	} else if !isShared {
		return false, condenseMetadata(ctx, o)
	}
	if err := emptyJournal(o); err != nil {
		return true, err
	}
	image, err := metadata.Inspect(o.FS, o.FS.PathJoin(o.DataDir, datadir.Metadata))
	if err == nil {
		err = image.CheckUntiered()
	}
	if err != nil {
		return true, err
	}
	u, err := checkShared(ctx, o)
	if err == nil {
		err = u.Run(ctx)
	}
	if err != nil {
		return true, err
	}
	_, err = o.FS.Stat(o.FS.PathJoin(o.DataDir, datadir.Broker))
	isBroker := !errors.Is(err, fs.ErrNotExist)
	if !isBroker { // The feature level keeps an older version away from a broker.
		if err := forgetTiers(o, u.Logs); err != nil {
			return true, err
		}
	}
	if err := condenseMetadata(ctx, o); err != nil {
		return true, err
	}
	return true, log.LowerFormat(o.FS, o.DataDir, isBroker)
}

// forgetTiers removes the traces of tiering that was turned off. An older version drops the topics'
// generations, so a partition's outdated state could pass as current after the next upgrade.
func forgetTiers(o UnshareOptions, partitionDirs []string) error {
	for _, dir := range partitionDirs {
		for _, name := range []string{datadir.TierCopy, datadir.Tier} {
			err := o.FS.Remove(o.FS.PathJoin(dir, name))
			if err == nil {
				err = o.FS.SyncDir(dir)
			}
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// emptyJournal replays the commit journal as a start does, and removes its files. After a crash,
// an older version would read their released records too, and reject those for shared files.
func emptyJournal(o UnshareOptions) error {
	dir := o.FS.PathJoin(o.DataDir, datadir.Journal)
	if _, err := o.FS.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	j, err := journal.Open(journal.Options{FS: o.FS, Dir: dir, Manual: true})
	if err != nil {
		return err
	}
	m := &Manager{o: Options{FS: o.FS, DataDir: o.DataDir, Logger: zap.NewNop()}}
	for _, name := range j.Logs() {
		if err := m.replayLog(j, name); err != nil {
			return errors.Join(err, j.Close())
		}
	}
	if err := cluster.MarkTornWrites(cluster.Disk{FS: o.FS, Dir: o.DataDir}, j); err != nil {
		return errors.Join(err, j.Close())
	}
	return j.Discard()
}

// checkShared returns the unsharing of all partitions, or the faults that prevent it.
func checkShared(ctx context.Context, o UnshareOptions) (log.OfflineUnshare, error) {
	u := log.OfflineUnshare{FS: o.FS, DataDir: o.DataDir, OnProgress: o.OnProgress}
	names, err := o.Partitions()
	if err != nil {
		return u, err
	}
	for subdir := range names {
		u.Logs = append(u.Logs, o.FS.PathJoin(o.DataDir, datadir.Topics, subdir))
	}
	slices.Sort(u.Logs)
	faults, err := u.Check(ctx)
	if err != nil {
		return u, err
	}
	for i, fault := range faults {
		if fault != nil {
			faults[i] = fmt.Errorf("partition %s: %w", names[o.FS.PathBase(u.Logs[i])], fault)
		}
	}
	if err := errors.Join(faults...); err != nil {
		return u, fmt.Errorf("%w\nnothing was copied; put the files back from a copy, or start this "+
			"version and let it repair the partitions or delete their topics", err)
	}
	return u, nil
}
