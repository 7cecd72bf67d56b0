package inspect

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/datadir"
)

// checkTier checks that the remote records reach the local log. It must run after the log was read,
// because a running server records an upload before it deletes the local records.
func (v *partitionVerification) checkTier(local log.VerifySummary) {
	fsys := v.o.FS
	s, err := datadir.ReadTier(fsys, v.dir)
	if corrupt, ok := errors.AsType[*log.CorruptError](err); ok {
		err = corrupt.Err
	}
	// A broker that once was a single node no longer updates the file.
	if s.Area != "" && s.Next() < local.Start && !isBroker(fsys, fsys.PathJoin(v.dir, "..", "..")) {
		err = fmt.Errorf("the remote records end at offset %d, but the local log starts at %d",
			s.Next(), local.Start)
	}
	if err != nil {
		v.report(log.SeverityCorrupt, fsys.PathJoin(v.dir, datadir.Tier), 0, err)
	}
}
