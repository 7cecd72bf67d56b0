package replication

import (
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	// journalFiles is the maximum number of commit journal files. It is large enough that one file
	// stays free while the data in the others is written back to the segments.
	journalFiles    = 8
	journalBytesMin = journalFiles * 64 << 10
	journalBytesMax = journalFiles * 1 << 30
	journalAlign    = 4096
)

// openJournal opens the commit journal, the write-ahead log that all logs share, and replays it. It
// replays every log, even if the log's partition later fails to open, so that the journal is free
// for new commits.
//
// Periodic fsync mode uses no journal, but an earlier run in another mode may have left one.
func (m *Manager) openJournal() error {
	dir := m.o.FS.PathJoin(m.o.DataDir, datadir.Journal)
	if m.o.FsyncMode == log.Periodic {
		_, err := m.o.FS.Stat(dir)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("stat the commit journal: %w", err)
		}
	}
	j, err := journal.Open(journal.Options{
		FS: m.o.FS, Dir: dir, FileBytes: m.o.JournalBytes / journalFiles &^ (journalAlign - 1),
		FilesMax: journalFiles, Manual: m.o.Manual, Logger: m.o.Logger, Background: m.background,
		Reserve: m.reserve,
	})
	if err != nil {
		return err
	}
	if err := m.replay(j); err != nil {
		return errors.Join(err, j.Close())
	}
	if m.o.FsyncMode == log.Periodic {
		return j.Close()
	}
	m.journal = j
	if err := cluster.MarkTornWrites(cluster.Disk{FS: m.o.FS, Dir: m.o.DataDir}, j); err != nil {
		return err
	}
	if err := j.Recovered(); err != nil {
		return err
	}
	m.buffers, err = log.NewBuffers(log.BuffersOptions{
		Background: m.background, Reserve: m.reserve,
		CacheBytesMax: m.o.CacheBytes, CacheRoom: m.o.CacheRoom,
	})
	return err
}

// openSharing opens the node's shared files. A broker writes them only at a feature level at
// which it can no longer be rolled back.
func (m *Manager) openSharing() (err error) {
	m.sharing, err = log.OpenSharing(log.SharingOptions{
		FS: m.o.FS, DataDir: m.o.DataDir, LogsDir: m.o.FS.PathJoin(m.o.DataDir, datadir.Topics),
		Reserve: m.reserve, Logger: m.o.Logger, Manual: m.o.Manual, Tuning: m.o.Sharing,
		Background: m.background,
		IsAllowed:  func() bool { return m.requireLevel(metadata.Release040Level) == nil },
	})
	return err
}

// replay restores each log from its entries in the journal.
func (m *Manager) replay(j *journal.Journal) error {
	names := j.Logs()
	if len(names) == 0 {
		return nil
	}
	progress := newOpenProgress(&m.o, OpenReplay, len(names))
	var group errgroup.Group
	group.SetLimit(openParallelMax)
	if m.o.Manual {
		group.SetLimit(1)
	}
	for _, name := range names {
		group.Go(func() error {
			err := m.replayLog(j, name)
			progress.done(name, 0)
			return err
		})
	}
	err := group.Wait()
	m.o.Logger.Info("replayed the commit journal", zap.Int("logs", len(names)),
		zap.Duration("took", m.o.Clock.Now().Sub(progress.began)), zap.Error(err))
	return err
}

// replayLog replays one log. It skips a log without a directory, which belongs to a deleted topic.
func (m *Manager) replayLog(j *journal.Journal, name string) error {
	dir := m.o.FS.PathJoin(append([]string{m.o.DataDir}, strings.Split(name, "/")...)...)
	if _, err := m.o.FS.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("%w: log %s: %w", log.ErrNotReplayed, name, err)
	}
	return log.Replay(dir, log.Options{FS: m.o.FS, Journal: j, Name: name, Logger: m.o.Logger})
}
