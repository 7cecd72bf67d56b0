package replication

import (
	"errors"
	"io/fs"
	"slices"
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
	o, isPeriodic := m.journalOptions(), m.o.FsyncMode == log.Periodic
	if isPeriodic || m.acceptsLoss() {
		if err := m.emptyJournal(o, m.deadLogs()); err != nil {
			return err
		}
	}
	err := m.forgetDeadLogs()
	if err == nil && m.acceptsLoss() {
		err = m.giveUpPartitions()
	}
	if err != nil || isPeriodic {
		return err
	}
	j, err := m.replayJournal(o, m.deadLogs())
	if err != nil {
		return err
	}
	m.journal = j
	if err := j.Recovered(); err != nil {
		return err
	}
	m.buffers, err = log.NewBuffers(log.BuffersOptions{
		Background: m.background, Reserve: m.reserve,
		DirtyBytesMax: m.o.DirtyBytesMax, RecentBytesMax: m.o.RecentBytesMax,
		ConsumerBytesMax: m.o.ConsumerBytesMax, CacheBytesMax: m.o.CacheBytes, CacheRoom: m.o.CacheRoom,
	})
	return err
}

func (m *Manager) journalOptions() journal.Options {
	return journal.Options{
		FS: m.o.FS, Dir: m.o.FS.PathJoin(m.o.DataDir, datadir.Journal),
		FileBytes: m.o.JournalBytes / journalFiles &^ (journalAlign - 1),
		FilesMax:  journalFiles, Manual: m.o.Manual, Logger: m.o.Logger, Background: m.background,
		Reserve: m.reserve, Inventory: m.inventory,
	}
}

// replayJournal takes the commit journal from readJournal or opens it, and makes its records
// unnecessary.
func (m *Manager) replayJournal(
	o journal.Options, isDead func(string) bool,
) (j *journal.Journal, err error) {
	j, m.journal = m.journal, nil
	if j == nil {
		j, err = journal.Open(o)
	}
	if err != nil {
		return nil, err
	}
	if err = m.replay(j, isDead); err == nil {
		err = cluster.MarkTornWrites(cluster.Disk{FS: m.o.FS, Dir: m.o.DataDir}, j)
	}
	if err != nil {
		return nil, errors.Join(err, j.Close())
	}
	return j, nil
}

// emptyJournal replays the commit journal, if there is one, and removes its files.
func (m *Manager) emptyJournal(o journal.Options, isDead func(string) bool) error {
	if _, err := o.FS.Stat(o.Dir); errors.Is(err, fs.ErrNotExist) && !m.acceptsLoss() {
		return nil
	}
	j, err := m.replayJournal(o, isDead)
	if err != nil {
		return err
	}
	return j.Discard()
}

// isReplicated reports whether each partition of this node has another replica.
func (m *Manager) isReplicated() bool {
	groups := m.store.Image().ReplicaGroups()
	return len(groups) > 0 && !slices.ContainsFunc(groups, func(g *metadata.ReplicaGroup) bool {
		return slices.Equal(g.Nodes(), []int32{m.o.NodeID})
	})
}

// openSharing opens the node's shared files.
func (m *Manager) openSharing() (err error) {
	m.sharing, err = log.OpenSharing(log.SharingOptions{
		FS: m.o.FS, DataDir: m.o.DataDir, LogsDir: m.o.FS.PathJoin(m.o.DataDir, datadir.Topics),
		Reserve: m.reserve, Logger: m.o.Logger, Manual: m.o.Manual, Tuning: m.o.Sharing,
		Background: m.background, Inventory: m.inventory, HasUnaccountedLogs: m.hasUnaccountedLogs,
		IsReplicated: m.isReplicated,
	})
	return err
}

// replay restores each log from its entries in the journal.
func (m *Manager) replay(j *journal.Journal, isDead func(string) bool) error {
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
			err := m.replayLog(j, name, isDead(name))
			progress.done(name, 0)
			return err
		})
	}
	err := group.Wait()
	m.o.Logger.Info("replayed the commit journal", zap.Int("logs", len(names)),
		zap.Duration("took", m.o.Clock.Now().Sub(progress.began)), zap.Error(err))
	return err
}

// replayLog replays one log. The files of a dead log may be gone, wholly or in part.
func (m *Manager) replayLog(j *journal.Journal, name string, isDead bool) error {
	dir := m.o.FS.PathJoin(append([]string{m.o.DataDir}, strings.Split(name, "/")...)...)
	o := log.Options{FS: m.o.FS, Journal: j, Name: name, Logger: m.o.Logger}
	if !isDead {
		o.Inventory = m.inventory
	} else if _, err := m.o.FS.Stat(dir); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return log.Replay(dir, o)
}
