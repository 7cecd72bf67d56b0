package replication

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// condenseMetadata gives a stopped single node a snapshot with which version 0.3.0 either keeps
// everything or refuses to start. The feature level does the same for a broker.
func condenseMetadata(ctx context.Context, o UnshareOptions) error {
	if _, err := o.FS.Stat(o.FS.PathJoin(o.DataDir, datadir.Broker)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if isOld, err := log.NeedsMigration(o.FS, o.DataDir); err != nil || isOld {
		return err
	}
	dir := o.FS.PathJoin(o.DataDir, datadir.Metadata)
	image, err := metadata.Inspect(o.FS, dir)
	if err != nil || image.IsCluster() {
		return err
	}
	if err := emptyJournal(o); err != nil { // checkStaging reads only segments.
		return err
	}
	obstacles := image.DowngradeObstacles()
	for _, t := range image.Topics() {
		if image.DataLevel() > 0 {
			break // The mark is final, and checkStaging would blame recurring records for its data.
		}
		for i := 0; i < len(t.Partitions) && err == nil; i++ {
			subdir := datadir.PartitionDir(t.ID, int32(i))
			err = checkStaging(ctx, o.FS, o.FS.PathJoin(o.DataDir, datadir.Topics, subdir, datadir.Staging))
		}
		if errors.Is(err, errNewerSchedules) {
			obstacles, err = append(obstacles, fmt.Sprintf("topic %s %v", t.Name, errNewerSchedules)), nil
		} else if err != nil {
			return fmt.Errorf("topic %s: %w", t.Name, err)
		}
	}
	level := 0
	if len(obstacles) > 0 {
		level = metadata.Release040Level
	}
	store := metadata.StoreOptions{FS: o.FS, Dir: dir, Clock: o.Clock, Logger: zap.NewNop()}
	if err := metadata.Condense(store, level); err != nil {
		return err
	}
	if o.OnObstacles != nil {
		o.OnObstacles(obstacles)
	}
	return nil
}

var errNewerSchedules = errors.New("has had recurring records with a pause, an extra run, a maximum " +
	"lateness, a year or a quota; keep this version, or delete the topic with its records")

// checkStaging returns errNewerSchedules if version 0.3.0 cannot read a staging log. That version
// would start, and fail only when it needs the record.
func checkStaging(ctx context.Context, fsys vfs.FS, dir string) error {
	names, err := fsys.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	inspection := log.SegmentInspection{FS: fsys, OnBatch: func(b log.BatchAt) error {
		isNewer, err := staging.NeedsVersion040(b.Batch)
		if isNewer {
			return errNewerSchedules
		}
		return errors.Join(err, ctx.Err())
	}}
	for _, name := range names {
		if err == nil && log.IsSegmentName(name) {
			_, err = log.InspectSegment(fsys.PathJoin(dir, name), inspection)
		}
	}
	return err
}
