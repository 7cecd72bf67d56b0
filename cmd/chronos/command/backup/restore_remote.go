package backup

import (
	"context"
	"fmt"
	"path"
	"path/filepath"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/location"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// checkRemote validates --remote-storage, given the LOCATION of the backups.
func (r *restoration) checkRemote(backups string) error {
	if r.remoteStorage == "" {
		return nil
	}
	from, _ := location.Parse(backups) // openStore reports an invalid one.
	folder := func(l location.Location) string { return path.Join(l.Bucket, l.Prefix) + "/" }
	switch to, err := location.Parse(r.remoteStorage); {
	case err != nil:
		return usage.Errorf("--remote-storage: %v", err)
	case to.IsIn(r.o.DataDir):
		return usage.Errorf("--remote-storage is in --data-dir %s; name a directory on another disk, or "+
			"s3://BUCKET/PREFIX", r.o.DataDir)
	case to.IsIn(from.Dir), to.Bucket != "" && strings.HasPrefix(folder(to), folder(from)):
		return usage.Errorf("--remote-storage is in LOCATION, which must hold only backups; name " +
			"another directory or prefix")
	}
	return nil
}

// openRemote opens --remote-storage, with the same settings for S3 as the backups.
func (r *restoration) openRemote(ctx context.Context) error {
	if r.remoteStorage == "" {
		return nil
	}
	if err := r.s3.ReadEnvironment(); err != nil {
		return err
	}
	l, err := location.Parse(r.remoteStorage)
	if err == nil && l.Dir != "" { // The name is part of the cluster's ID.
		l.Dir, err = filepath.Abs(l.Dir)
	}
	if err == nil {
		r.o.Remote, err = l.Open(ctx, r.clock, r.s3.S3)
	}
	if err != nil {
		return fmt.Errorf("--remote-storage: %w", err)
	}
	return nil
}
