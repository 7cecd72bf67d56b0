package replication

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer/index"
)

// This file checks at a start that the parts of the data directory belong together. Each log checks
// its own files. DELETIONS.md has the design.

func (m *Manager) contents() datadir.Contents {
	return datadir.Contents{FS: m.o.FS, Dir: m.o.DataDir, Inventory: m.inventory}
}

// acceptsLoss reports whether this start lets partitions and metadata go on with what they have. In
// a cluster, only a forced recovery can decide that.
func (m *Manager) acceptsLoss() bool { return m.o.AcceptLoss && m.broker == nil }

// readInventory refuses a directory whose inventory is lost. It precedes the first write, and the
// contact with other brokers.
func (m *Manager) readInventory() (err error) {
	m.inventory, err = inventory.Read(m.o.FS, m.o.DataDir, m.o.Logger)
	if err != nil {
		return err
	}
	err = m.contents().CheckFinished()
	if _, ok := errors.AsType[*datadir.UnfinishedError](err); !ok {
		return m.refuse(err)
	}
	if m.o.AcceptLoss {
		m.o.Logger.Error("overlooking missing files because of --accept-loss", zap.Error(err))
		return m.rebuildIndex()
	}
	giveUp := "restore a backup, or start once with --accept-loss to go on with the files that exist"
	if m.broker != nil {
		giveUp = "start with an empty data directory; or, if some partitions have no other replica, " +
			"start once with --accept-loss to go on with the files that exist"
	}
	return fmt.Errorf("%w. Finish the copy or put the original back, and start again. If it is "+
		"lost, %s", err, giveUp)
}

// openStore opens the metadata, unless it, the commit journal or a log that the start needs is
// missing or outdated. The checks come first, because opening recovers the metadata log.
func (m *Manager) openStore() error {
	isClean, err := journal.Check(m.journalOptions())
	if err := m.refuse(err); err != nil {
		return err
	}
	journaled, err := m.readJournal()
	if err != nil {
		return err
	}
	isChecked := len(journaled) == 0
	if !isChecked {
		dir := m.storeOptions(false).Dir
		if image, err := metadata.Inspect(m.o.FS, dir); err == nil { // The store reports errors.
			isChecked = true
			if err := m.checkBeforeReplay(journaled, image, metadata.InspectEnd(m.o.FS, dir)); err != nil {
				return err
			}
		}
	}
	if m.broker != nil {
		err = m.openBrokerStore(journaled)
	} else {
		err = m.openNodeStore(isClean)
	}
	if err != nil || isChecked {
		return err
	}
	return m.checkBeforeReplay(journaled, m.store.Image(), m.store.End())
}

// readJournal opens the commit journal for the replay, and returns the logs that it has entries
// for. It returns none if the operator accepts their loss.
func (m *Manager) readJournal() (logs []string, err error) {
	if m.o.AcceptLoss || !m.has(datadir.Journal) {
		return nil, nil
	}
	m.journal, err = journal.Open(m.journalOptions())
	if err != nil {
		return nil, err
	}
	return m.journal.Logs(), nil
}

// openNodeStore opens a single node's metadata, unless it is missing or outdated.
func (m *Manager) openNodeStore(isClean bool) (err error) {
	options := m.storeOptions(false)
	if !m.has(datadir.Metadata, metadata.LogName, log.RecoveryPointName) && !m.cleanShutdown {
		// Opening would create files in the place of the originals.
		image, _ := metadata.Inspect(m.o.FS, options.Dir) // Without it, all partitions are unknown.
		end := metadata.InspectEnd(m.o.FS, options.Dir)
		if !m.has(datadir.Metadata, metadata.LogName) {
			image, end = nil, 0
		}
		if err := m.refuse(m.contents().CheckMetadata(image, end, isClean)); err != nil {
			return err
		}
	}
	m.store, err = metadata.OpenStore(options)
	if err != nil {
		return m.refuse(err)
	}
	return m.refuse(m.contents().CheckMetadata(m.store.Image(), m.store.End(), isClean))
}

// refuse adds the remedies to the error of a check, or drops it if the operator accepts the loss.
func (m *Manager) refuse(err error) error {
	giveUp := "restore a backup, or start once with --accept-loss to go on without what it had"
	switch {
	case !errors.Is(err, journal.ErrMissing) && !errors.Is(err, metadata.ErrOutdated):
		return err
	case m.o.AcceptLoss:
		m.o.Logger.Error("giving up data because of --accept-loss", zap.Error(err))
		if errors.Is(err, metadata.ErrOutdated) {
			m.inventory.Set(datadir.Metadata)
		}
		return m.rebuildIndex()
	case m.broker != nil:
		giveUp = "start with an empty data directory; or, if some partitions have no other replica, " +
			"keep all other brokers running, and start once with --accept-loss"
	}
	return fmt.Errorf("%w. Put the original back, and start again. If it is lost, %s", err, giveUp)
}

// skipLostCommands returns the commands that keep outdated metadata from reusing the producer IDs
// and leader epochs in the logs. A new producer's first batch could otherwise pass for a retry.
func (m *Manager) skipLostCommands(raise metadata.Command) []metadata.Command {
	const idsSkipped, startsAssumed = 1 << 30, 100
	if !m.acceptsLoss() {
		return nil
	}
	starts := startsAssumed
	if noted := m.inventory.Number(datadir.StartsRow); noted > 0 {
		starts = max(int(noted)-int(m.store.Image().Starts()), 0)
	}
	skip := metadata.Command{AllocateProducerIDs: &metadata.AllocateProducerIDs{Count: idsSkipped}}
	return append(slices.Repeat([]metadata.Command{raise}, starts), skip)
}

// offlineRow names the inventory's row which says that the partition of a log has failed to open.
func offlineRow(logName string) string { return datadir.OfflineRow(partitionOf(logName)) }

func partitionOf(logName string) string { return strings.TrimSuffix(logName, "/"+datadir.Staging) }

// noteOpened records whether the partition in dir has failed to open because of its files.
func (m *Manager) noteOpened(dir string, err error) {
	if row := offlineRow(datadir.Topics + "/" + m.o.FS.PathBase(dir)); err == nil {
		m.inventory.Set(row)
	} else if corruptionOf(err) != nil {
		m.inventory.Set(row, 1)
	}
}

// checkBeforeReplay refuses a start after a crash if a log without other replicas lacks files. The
// operator is likely to copy the whole partition or directory again. If the journal had been
// replayed and reused, that copy would overwrite the only one of the newest records. A partition
// that was offline before the crash does not stop the others.
func (m *Manager) checkBeforeReplay(
	journaled []string, image *metadata.Image, end batch.Offset,
) error {
	isDead := m.contents().DeadLogs(image, end, m.o.NodeID)
	names := slices.Concat(m.inventory.Names(), journaled)
	slices.Sort(names)
	names = slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		return !datadir.IsLogName(name) || isDead(name) || m.inventory.Has(offlineRow(name)) ||
			datadir.Replicas(image, m.o.NodeID, name) != 1
	})
	faults, isReplayed := make([]error, len(names)), map[string]bool{}
	for _, name := range journaled {
		isReplayed[partitionOf(name)] = true
	}
	m.inParallel(len(names), openParallelMax, func(i int) {
		name := names[i]
		if !isReplayed[partitionOf(name)] && m.has(name, log.RecoveryPointName) {
			return // The copy has reached this log, which is checked when it opens.
		}
		_, hasEntries := slices.BinarySearch(journaled, name)
		o := log.Options{FS: m.o.FS, Name: name, Inventory: m.inventory}
		faults[i] = log.CheckFiles(m.o.FS.PathJoin(m.o.DataDir, name), o, hasEntries)
	})
	for _, fault := range faults {
		if first, ok := errors.AsType[*log.CorruptError](fault); ok {
			return fmt.Errorf("%w: %s: %s. Put the originals back, and start again; chronos doctor "+
				"--data-dir lists all such paths. If they are lost, start once with --accept-loss",
				ErrIncomplete, first.File, first.Err.Error())
		}
	}
	return nil
}

// adviseOffline adds the remedies to the reason why the partition in dir has failed to open.
func (m *Manager) adviseOffline(dir string, err error) error {
	if corruptionOf(err) == nil {
		return err
	}
	giveUp := "To give up the partition's records, delete the topic, or move " + dir +
		" away and start once with --accept-loss"
	if m.broker != nil {
		giveUp = "The broker heals from another replica; without one, delete the topic to give it up"
	}
	return fmt.Errorf("%w. If files were moved or replaced, stop the server and put back "+
		"this partition's originals, and no others. %s", err, giveUp)
}

// giveUpPartitions lets the partitions whose directories are missing, empty or outdated go on with
// what they have. It follows the replay, and the commit journal must be empty.
func (m *Manager) giveUpPartitions() error {
	for _, t := range m.store.Image().Topics() {
		for i := range t.Partitions {
			if err := m.o.FS.MkdirAll(m.partitionDir(t.ID, int32(i)), 0o755); err != nil {
				return err
			}
		}
	}
	for _, name := range m.inventory.Names() {
		if !datadir.IsLogName(name) {
			continue
		}
		dir, o := m.o.FS.PathJoin(m.o.DataDir, name), log.Options{FS: m.o.FS, Name: name}
		o.Inventory = m.inventory
		cause := log.Check(dir, o, nil)
		if !errors.Is(cause, log.ErrCorrupt) || errors.Is(cause, log.ErrOnlyStateOutdated) {
			continue
		}
		o.Inventory = nil
		if log.Check(dir, o, nil) != nil {
			continue // The log would stay offline anyway, so it keeps its journal entries.
		}
		m.o.Logger.Error("giving up data because of --accept-loss", zap.Error(cause))
		if err := errors.Join(m.rebuildIndex(), m.inventory.Forget(name)); err != nil {
			return err
		}
	}
	topics := m.o.FS.PathJoin(m.o.DataDir, datadir.Topics)
	return errors.Join(m.o.FS.SyncDir(topics), m.inventory.Sync())
}

func (m *Manager) indexDir() string { return m.o.FS.PathJoin(m.o.DataDir, datadir.Index) }

func (m *Manager) rebuildIndex() error { return index.RequestRebuild(m.o.FS, m.indexDir()) }

// openIndex opens the schedule index, and wipes it unless it was built from these logs.
func (m *Manager) openIndex() (err error) {
	if index.IsForeign(m.o.FS, m.indexDir(), m.inventory) {
		m.o.Logger.Warn("the schedule index is an older copy or belongs to other logs; rebuilding it",
			zap.String("dir", m.indexDir()))
		if err := m.rebuildIndex(); err != nil {
			return err
		}
	}
	m.index, err = index.OpenWithin(m.o.IndexMemory, m.o.FS, m.indexDir(), m.o.Logger)
	return err
}

// saveInventory stores the inventory, with a new stamp for the index.
func (m *Manager) saveInventory() { m.index.Restamp(m.inventory, m.o.Clock.Now().UnixNano()) }

// noteMetadata saves the inventory, and then records in the metadata log that there is one.
func (m *Manager) noteMetadata() {
	m.contents().NoteMetadata(m.store.Image(), m.store.End())
	if m.isInventoryMarked.Load() {
		return
	}
	isMarked, err := m.contents().MarkInventory()
	if err != nil {
		m.o.Logger.Warn("cannot mark the metadata log; a start may overlook a missing inventory",
			zap.Error(err))
	}
	m.isInventoryMarked.Store(isMarked)
}

// judgeInventory sets listsAllLogs, before this run's first command.
func (m *Manager) judgeInventory() {
	m.listsAllLogs = m.contents().ListsAllLogs(m.store.Image())
	if !m.listsAllLogs {
		m.inventory.Set(datadir.UnlistedRow, 1)
	}
}

// noteAllOpened follows the opening of all partitions, which has given their logs rows.
func (m *Manager) noteAllOpened() {
	if m.inventory.Sync() == nil {
		m.inventory.Set(datadir.UnlistedRow)
	}
}

// remakeUnusedDir creates the missing directory of a partition, if that was never written.
func (m *Manager) remakeUnusedDir(dir string) error {
	if !m.listsAllLogs || m.contents().MayHaveFiles(m.o.FS.PathBase(dir)) {
		return fmt.Errorf("its directory %s is missing: %w", dir, fs.ErrNotExist)
	}
	if err := m.o.FS.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("%w: make %s: %v", partition.ErrStorage, dir, err.Error())
	}
	m.o.Logger.Info("created the missing directory of an unused partition", zap.String("dir", dir))
	return m.syncDir(m.o.FS.PathDir(dir))
}

// deadLogs returns datadir.Contents.DeadLogs for the latest metadata.
func (m *Manager) deadLogs() func(name string) bool {
	end := m.store.End() // The image must not be older.
	return m.contents().DeadLogs(m.store.Image(), end, m.o.NodeID)
}

// forgetDeadLogs drops what the inventory has of deleted logs.
func (m *Manager) forgetDeadLogs() (err error) {
	names := m.inventory.Names() // A log is in the metadata before it gets a row.
	isDead := m.deadLogs()
	for _, name := range names {
		if isDead(name) {
			err = errors.Join(err, m.inventory.Forget(name))
		}
	}
	return err
}

// hasUnaccountedLogs reports whether a partition's files may be away, so that nobody knows which
// shared files it needs.
func (m *Manager) hasUnaccountedLogs() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, slots := range m.mu.slots {
		for _, s := range slots {
			if s.partition == nil && s.offline != nil && !s.needsReopen() {
				return true
			}
		}
	}
	return !m.mu.isServing || len(m.inventory.Unreplayed()) > 0
}
