package replication

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
)

// checkMembership refuses to serve a replica's data directory alone: the ends of its logs may not
// be committed, and the others may have gone on.
func (m *Manager) checkMembership() error {
	if m.broker != nil {
		if m.o.FsyncMode == log.Periodic {
			return errors.New("a member of a group must sync what it acknowledges; use another fsync mode" +
				" than periodic")
		}
		return nil
	}
	path := m.o.FS.PathJoin(m.o.DataDir, datadir.Broker)
	_, err := m.o.FS.Stat(path)
	if err == nil {
		return fmt.Errorf("%w: %s is that of a broker of a cluster; start it with its --peer-addr",
			ErrOtherNode, m.o.DataDir)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("look for %s: %w", path, err)
	}
	return nil
}

func (m *Manager) disk() cluster.Disk {
	return cluster.Disk{FS: m.o.FS, Dir: m.o.DataDir, Settled: m.settled, Scrub: m.scrubber}
}

// damageOf returns why a replica is offline for good, or nil. What else keeps one from being opened
// must end a start: the group would take it for lost, and the member would have to be replaced.
func damageOf(offline error) error {
	is := func(target error) bool { return errors.Is(offline, target) }
	if is(log.ErrCorrupt) || is(datadir.ErrDisagree) || is(fs.ErrNotExist) {
		return fmt.Errorf("%w: %w", log.ErrCorrupt, offline)
	}
	return nil
}
