package replication

import (
	"errors"
	"fmt"
	"io/fs"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// has reports whether a path in the data directory may exist.
func (m *Manager) has(names ...string) bool {
	_, err := m.o.FS.Stat(m.o.FS.PathJoin(append([]string{m.o.DataDir}, names...)...))
	return !errors.Is(err, fs.ErrNotExist)
}

// isPastBootstrap reports whether the directory has the last file of a bootstrap, or a later one.
// A second bootstrap would apply uncommitted commands, or create an empty cluster with the same ID.
func (m *Manager) isPastBootstrap() bool {
	return m.has(datadir.Groups) || m.has(datadir.Metadata, metadata.AppliedName) ||
		m.has(datadir.Topics) && !m.has(datadir.Metadata)
}

// checkBrokerMetadata refuses metadata that is older than an image that the broker has reconciled.
// The broker would otherwise undo the later changes of its directories. The check precedes the
// contact with other brokers, and the opening, which would recover or create files.
func (m *Manager) checkBrokerMetadata() error {
	dir, noted := m.storeOptions(true).Dir, m.inventory.Number(datadir.Metadata)
	if noted == 0 || m.o.AcceptLoss {
		return nil
	}
	if !m.has(datadir.Metadata, metadata.LogName) {
		return m.refuseOutdated()
	}
	_, snapshotEnd, snapshotErr := metadata.InspectSnapshot(m.o.FS,
		m.o.FS.PathJoin(dir, metadata.SnapshotName))
	_, appliedErr := metadata.InspectApplied(m.o.FS, m.o.FS.PathJoin(dir, metadata.AppliedName))
	for _, err := range []error{snapshotErr, appliedErr} {
		if errors.Is(err, metadata.ErrCorruptSnapshot) {
			return fmt.Errorf("open %s: %w", dir, err)
		}
	}
	hasState, _, _ := log.InspectInventoryMark(m.o.FS, m.o.FS.PathJoin(dir, metadata.LogName))
	end := noted
	if errors.Is(appliedErr, fs.ErrNotExist) && m.has(datadir.Groups) { // The bootstrap has ended.
		end = int64(snapshotEnd)
	} else if !hasState || errors.Is(snapshotErr, fs.ErrNotExist) {
		end = int64(metadata.InspectEnd(m.o.FS, dir))
	}
	if end < noted {
		return m.refuseOutdated()
	}
	return nil
}

func (m *Manager) errOutdated() error {
	return fmt.Errorf("%s %w: it had %d commands", m.storeOptions(true).Dir, metadata.ErrOutdated,
		m.inventory.Number(datadir.Metadata))
}

func (m *Manager) refuseOutdated() error {
	return fmt.Errorf("%w. Put the original back, and start again. If it is lost, start with an "+
		"empty data directory; or, if some partitions have no other replica, start once with "+
		"--accept-loss and run chronos cluster recover", m.errOutdated())
}

// openBrokerStore opens a broker's metadata, unless it is outdated.
func (m *Manager) openBrokerStore(journaled []string) (err error) {
	if err := m.broker.CheckRaftLogs(m.inventory, journaled); err != nil {
		return err
	}
	options := m.storeOptions(true)
	m.store, err = metadata.OpenStore(options)
	switch {
	case err != nil:
		return fmt.Errorf("open %s: %w", options.Dir, err)
	case int64(m.store.End()) >= m.inventory.Number(datadir.Metadata):
		return nil
	case !m.o.AcceptLoss:
		return m.refuseOutdated()
	}
	m.o.Logger.Error("starting with outdated metadata because of --accept-loss",
		zap.Error(m.errOutdated()))
	m.inventory.Set(datadir.Metadata)
	return nil
}
