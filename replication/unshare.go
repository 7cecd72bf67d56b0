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
	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// UnshareOptions configure Unshare. All fields but OnObstacles are required.
type UnshareOptions struct {
	FS      vfs.FS
	DataDir string
	Clock   clock.Clock
	// Partitions maps the directories in datadir.Topics to the names of their partitions. It omits
	// those that the next start removes, and fails if any path is missing or outdated.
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
	names, err := o.Partitions()
	if err != nil {
		return false, adviseUnshare(err)
	}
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
	u, err := checkShared(ctx, o, names)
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
func emptyJournal(o UnshareOptions) (err error) {
	m := &Manager{o: Options{FS: o.FS, DataDir: o.DataDir, Clock: o.Clock, Manual: true}}
	m.o.EnsureDefaults()
	m.inventory, err = inventory.Read(o.FS, o.DataDir, m.o.Logger)
	if err != nil {
		return err
	}
	if len(m.inventory.Unreplayed()) > 0 {
		return fmt.Errorf("%s has records that are not in their partitions yet; start this version "+
			"once, and stop it", o.FS.PathJoin(o.DataDir, inventory.UnreplayedDir))
	}
	// The caller has checked that only dead logs lack files, so the replay need not check again.
	return m.emptyJournal(m.journalOptions(), func(string) bool { return true })
}

// checkShared returns the unsharing of all partitions, or the faults that prevent it.
func checkShared(
	ctx context.Context, o UnshareOptions, names map[string]string,
) (log.OfflineUnshare, error) {
	v, err := inventory.Read(o.FS, o.DataDir, zap.NewNop())
	u := log.OfflineUnshare{FS: o.FS, DataDir: o.DataDir, Inventory: v, OnProgress: o.OnProgress}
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
		return u, adviseUnshare(err)
	}
	return u, nil
}

func adviseUnshare(err error) error {
	return fmt.Errorf("%w\nnothing was copied; put the files back from a copy, or start this "+
		"version and let it repair the partitions or delete their topics", err)
}
