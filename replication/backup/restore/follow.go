package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// Follow keeps a data directory at the newest backup, so that a server can start on it between two
// updates. It looks for a new backup after each interval, and locks the directory only for an
// update.
//
// onUpdate gets the result of the first round and of each update, and each error after which Follow
// tries again. Follow returns ErrStarted once a server has started on the directory, and the error
// of ctx when that ends. It also returns an error of its first round that a retry would not fix.
func Follow(
	ctx context.Context, s objectstore.Store, o Options, interval time.Duration,
	onUpdate func(*Result, error),
) error {
	switch err := o.prepare(); {
	case err != nil:
		return err
	case o.BackupID != "":
		return fmt.Errorf("%w: --follow always takes the newest backup; omit --backup", ErrInvalid)
	case interval <= 0:
		return fmt.Errorf("%w: the interval is %v, and must be positive", ErrInvalid, interval)
	}
	var last *Result // of the previous round; nil after an error
	for isFirst := true; ; isFirst = false {
		result, err := followOnce(ctx, s, &o, last)
		switch {
		case ctx.Err() != nil && err != nil:
			return ctx.Err()
		case errors.Is(err, ErrStarted), errors.Is(err, ErrNotEmpty), isFirst && isMisconfigured(err):
			return err
		case err != nil || result != last:
			onUpdate(result, err)
		}
		last = result
		if !task.Sleep(o.Clock, interval, ctx.Done()) {
			return ctx.Err()
		}
	}
}

// followOnce runs one round. It returns last if that still describes the directory and the newest
// backup, which it finds out from the start of a manifest.
func followOnce(
	ctx context.Context, s objectstore.Store, o *Options, last *Result,
) (*Result, error) {
	state, err := inspectTarget(o.FS, o.DataDir)
	if err != nil {
		return nil, err
	}
	if last != nil && state != nil && state.IsComplete && state.ClusterID == last.ClusterID {
		id, err := backup.NewestID(ctx, s)
		if err != nil {
			return nil, err
		}
		if id == state.Backup {
			return last, nil
		}
	}
	return restoreNext(ctx, s, o, true)
}

// isMisconfigured reports whether an error points to the command's arguments. In a later round the
// cause is a change at the source or the store, and the standby keeps what it has.
func isMisconfigured(err error) bool {
	return slices.ContainsFunc(
		[]error{
			ErrUnknownTopic, ErrOtherCluster, ErrRemoteInUse, objectstore.ErrDenied, backup.ErrNewerFormat,
			backup.ErrKey,
		},
		func(target error) bool { return errors.Is(err, target) })
}
