package replication

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
)

// checkMembership rejects periodic fsync mode on a broker. It also refuses to open a broker's data
// directory as a single node, because the tails of its logs may be uncommitted, and the other
// replicas may have advanced.
func (m *Manager) checkMembership() error {
	if m.broker != nil {
		if m.o.FsyncMode == log.Periodic {
			return errors.New("a broker in a cluster must sync writes before it acknowledges them; use an " +
				"fsync mode other than periodic")
		}
		return nil
	}
	path := m.o.FS.PathJoin(m.o.DataDir, datadir.Broker)
	_, err := m.o.FS.Stat(path)
	if err == nil {
		return fmt.Errorf("%w: %s belongs to a broker of a cluster; start it with its --peer-addr",
			ErrOtherNode, m.o.DataDir)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("stat %s: %w", path, err)
	}
	return nil
}

func (m *Manager) disk() cluster.Disk {
	return cluster.Disk{
		FS: m.o.FS, Dir: m.o.DataDir, CleanShutdown: m.cleanShutdown, Scrub: m.scrubber,
	}
}

// corruptionOf returns an ErrCorrupt error if offline means that the replica's data is corrupt or
// missing, and otherwise nil. Other errors must not be reported to the Raft group, which would
// consider the replica lost and have the member replaced.
func corruptionOf(offline error) error {
	is := func(target error) bool { return errors.Is(offline, target) }
	if is(log.ErrCorrupt) || is(datadir.ErrInconsistent) || is(fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", log.ErrCorrupt, offline)
	}
	return nil
}
