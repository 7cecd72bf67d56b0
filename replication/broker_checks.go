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

// openBrokerStore opens a broker's metadata, unless it is older than an image that the broker has
// reconciled. The broker would otherwise undo the later changes of its directories.
func (m *Manager) openBrokerStore(journaled []string) (err error) {
	options, noted := m.storeOptions(true), m.inventory.Number(datadir.Metadata)
	outdated := fmt.Errorf("%s %w: it had %d commands", options.Dir, metadata.ErrOutdated, noted)
	refusal := fmt.Errorf("%w. Put the original back, and start again. If it is lost, start with an "+
		"empty data directory; or, if some partitions have no other replica, start once with "+
		"--accept-loss and run chronos cluster recover", outdated)
	isLost := !m.has(datadir.Metadata, metadata.LogName) ||
		!m.has(datadir.Metadata, metadata.LogName, log.RecoveryPointName) &&
			int64(metadata.InspectEnd(m.o.FS, options.Dir)) < noted
	if noted > 0 && isLost && !m.o.AcceptLoss {
		return refusal // Opening would create files in the place of the originals.
	}
	if err := m.broker.CheckRaftLogs(m.inventory, journaled); err != nil {
		return err
	}
	m.store, err = metadata.OpenStore(options)
	switch {
	case err != nil:
		return fmt.Errorf("open %s: %w", options.Dir, err)
	case int64(m.store.End()) >= noted:
		return nil
	case !m.o.AcceptLoss:
		return refusal
	}
	m.o.Logger.Error("starting with outdated metadata because of --accept-loss", zap.Error(outdated))
	m.inventory.Set(datadir.Metadata)
	return nil
}
