package replication

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"
	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer"
)

// Folders of a data directory.
const (
	metadataDir = "metadata"
	indexDir    = "index"
	journalDir  = "journal"
	topicsDir   = "topics"
)

// producerIDBlock is how many producer ids are taken from the metadata at a time, as in Kafka. Ids
// of a block that were not handed out before a crash are skipped; there are 2^63 of them.
const producerIDBlock = 1000

// slot is a place for a partition. offline is the reason why it is not served; then partition is
// nil if it could not be opened, and else waits to be closed.
type slot struct {
	partition *Partition
	offline   *OfflineError
	names     *topicNames // of the topic, for a partition that comes back
}

// isMissing says that the partition was not opened for a reason that may have passed.
func (s slot) isMissing() bool {
	return s.partition == nil && s.offline != nil && passes(s.offline)
}

// introduce tells the partitions of a topic, which are in these slots, of each other.
func introduce(slots []slot) {
	parts := make([]*Partition, len(slots))
	var missing *OfflineError
	for i, s := range slots {
		parts[i] = s.partition
		if s.isMissing() {
			missing = s.offline
		}
	}
	slots[0].names.set(parts, missing)
}

// Manager owns a data directory: its lock, its metadata, its partitions, the group commit over
// their logs and the schedule index under them.
type Manager struct {
	o         Options
	dir       *log.Dir
	store     *metadata.Store
	index     *timer.PebbleIndex
	journal   *journal.Journal // nil in periodic mode
	buffers   *log.Buffers     // nil in periodic mode
	committer *log.Committer
	node      *Node
	failOnce  sync.Once
	image     atomic.Pointer[metadata.Image] // what is open and may be shown; stored under admin
	guard     *clock.Guard                   // o.Clock from Open on
	clocks    *clockKeeper
	keeper    *housekeeper
	cleaner   *cleaner
	saver     *worker // of message ids, into the index
	teller    *worker // of names, to other partitions
	reopener  *reopener
	settled   bool // the last life has closed every log; set by Open, then constant
	opened    bool // Open has come to its end; likewise

	// admin is held by whoever creates, deletes or changes topics: one change at a time, each of
	// them several fsyncs long.
	admin sync.Mutex

	mu struct { // short
		sync.RWMutex
		slots  map[metadata.TopicID][]slot
		tally  tally
		closed bool
	}
	ids struct { // producer ids left of the block that was taken last
		sync.Mutex
		next, end batch.ProducerID
	}
}

// Open locks and recovers a data directory and starts to serve what is in it. A partition with
// damage below its flushed end is left offline with an error that names file and position; the
// others are served. Damage of the schedule index, which all share, is timer.ErrIndex: the next
// Open makes the index anew from the logs.
func Open(o Options) (*Manager, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if err := o.FS.MkdirAll(o.DataDir, 0o755); err != nil {
		return nil, fmt.Errorf("make data directory %s: %w", o.DataDir, err)
	}
	dir, err := log.OpenDir(o.FS, o.DataDir, o.Clock.Now())
	if err != nil {
		return nil, err
	}
	m := &Manager{o: o, dir: dir}
	m.mu.slots = map[metadata.TopicID][]slot{}
	err = m.guardClock()
	if err == nil {
		err = m.open()
	}
	if err != nil {
		return nil, errors.Join(err, m.closeParts())
	}
	return m, nil
}

func (m *Manager) open() error {
	path := m.o.FS.PathJoin
	var err error
	m.store, err = metadata.OpenStore(metadata.StoreOptions{
		FS: m.o.FS, Dir: path(m.o.DataDir, metadataDir), Clock: m.o.Clock, Logger: m.o.Logger,
	})
	if err != nil {
		return err
	}
	m.settled = m.wasStoppedCleanly() // before the first command of this life
	if err := m.beginEpoch(); err != nil {
		return err
	}
	m.index, err = timer.OpenIndex(m.o.FS, path(m.o.DataDir, indexDir), m.o.Logger)
	if err != nil {
		return err
	}
	if err := m.openJournal(); err != nil {
		return err
	}
	m.committer = log.NewCommitter(log.CommitterOptions{
		Mode: m.o.FsyncMode, Interval: m.o.FsyncInterval, Clock: m.o.Clock,
		Manual: m.o.Manual, OnFailure: m.fail, Journal: m.journal, Buffers: m.buffers,
	})
	m.keeper = newHousekeeper(m)
	m.cleaner = newCleaner(m)
	m.saver = newWorker(m, "saving message ids", (*Partition).saveIDs)
	m.teller = newWorker(m, "telling other partitions of an id", (*Partition).tellWanted)
	m.reopener = newReopener(m)
	m.node = m.forPartitions()
	if err := m.makeTopicsDir(); err != nil {
		return err
	}
	if err := m.purgeDeleted(); err != nil {
		return err
	}
	if err := m.sweepStrays(); err != nil {
		return err
	}
	m.openTopics()
	if err := m.indexFailure(); err != nil {
		return err
	}
	m.image.Store(m.store.Image())
	m.tellAgain(m.partitions()...)
	m.saver.start()
	m.teller.start()
	m.startSchedules()
	for _, t := range m.Image().Topics() {
		all := m.partitionsOf(t)
		m.pauseNewcomers(all, all)
	}
	m.clocks.start()
	m.keeper.start()
	m.cleaner.start()
	m.reopener.start()
	m.opened = true
	return nil
}

// forPartitions returns what the partitions share. The journal, the index and the goroutines that
// serve partitions are there by now.
func (m *Manager) forPartitions() *Node {
	return &Node{
		FS: m.o.FS, Clock: m.guard, Logger: m.o.Logger,
		FsyncMode: m.o.FsyncMode, SegmentBytes: m.o.SegmentBytes, DedupTTL: m.o.DedupTTL,
		TickMs: m.o.TickMs, WheelSize: m.o.WheelSize, Manual: m.o.Manual,
		Committer: m.committer, Journal: m.journal, Buffers: m.buffers, Index: m.index,
		Validator: NewValidator(),
		OnFailure: m.fail, OnOffline: m.takeOffline,
		OnTouched: m.keeper.noteTouched, OnTail: m.keeper.noteTail,
		WantCheckpoint: m.keeper.wantCheckpoint,
		WantIDsSaved:   m.saver.want, WantTelling: m.teller.want,
	}
}

// beginEpoch gives the cluster an id at the very first start, and raises the leader epoch of every
// partition at each: a position names the epoch, so nothing that a crash undid can share a name
// with what comes after it.
func (m *Manager) beginEpoch() error {
	if m.store.Image().ClusterID() == "" {
		var id [16]byte
		if _, err := rand.Read(id[:]); err != nil {
			return fmt.Errorf("choose a cluster id: %w", err)
		}
		text := base64.RawURLEncoding.EncodeToString(id[:])
		c := metadata.Command{FormatCluster: &metadata.FormatCluster{
			ClusterID: text, Node: m.o.NodeID,
		}}
		if _, err := m.store.Propose(c); err != nil {
			return err
		}
	}
	if node := m.store.Image().Node(); node != m.o.NodeID {
		return fmt.Errorf("%w: %s was made for node id %d, this is %d; start with --node-id %d",
			ErrOtherNode, m.o.DataDir, node, m.o.NodeID, node)
	}
	if mutant.On(mutant.EpochNotRaised) {
		return nil
	}
	c := metadata.Command{RaiseEpochs: &metadata.RaiseEpochs{Node: m.o.NodeID}}
	_, err := m.store.Propose(c)
	return err
}

func (m *Manager) makeTopicsDir() error {
	dir := m.o.FS.PathJoin(m.o.DataDir, topicsDir)
	if err := m.o.FS.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("make %s: %w", dir, err)
	}
	if err := m.o.FS.SyncDir(m.o.DataDir); err != nil {
		return fmt.Errorf("sync %s: %w", m.o.DataDir, err)
	}
	return nil
}

// openParallelMax bounds how many partitions are opened at once. What a start reads after a crash
// is checked while more is read, for which a few would do; but each is synced as well, and a file
// system makes many files durable in one go.
const openParallelMax = 16

// openTopics opens every partition that the metadata knows. One that cannot be opened is offline.
func (m *Manager) openTopics() {
	var dirs []string
	topics := m.store.Image().Topics()
	for _, t := range topics {
		for i := range t.Partitions {
			dirs = append(dirs, m.partitionDir(t.ID, int32(i)))
		}
	}
	progress := newOpenProgress(&m.o, OpenPartitions, len(dirs))
	if !m.settled { // else there is nothing to read
		progress.tails = func(done map[string]bool) int64 { return tailsOf(&m.o, dirs, done) }
	}
	m.mu.Lock()
	m.mu.tally.admit(topics...)
	m.mu.Unlock()
	var group errgroup.Group
	group.SetLimit(openParallelMax)
	if m.o.Manual {
		group.SetLimit(1)
	}
	for _, t := range topics {
		names := newTopicNames()
		slots := make([]slot, len(t.Partitions))
		m.mu.Lock()
		m.mu.slots[t.ID] = slots
		m.mu.Unlock()
		for j := range t.Partitions {
			group.Go(func() error {
				read := &partitionRead{all: progress}
				spec := Spec{Siblings: names, Settled: m.settled, OnRead: read.note}
				one := m.openSlot(t, int32(j), spec)
				m.mu.Lock() // one that was opened before may already be going offline
				slots[j] = one
				m.mu.Unlock()
				progress.done(m.partitionDir(t.ID, int32(j)), read.bytes)
				return nil
			})
		}
	}
	_ = group.Wait() // a partition that cannot be opened is offline, which is no error here
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, t := range topics {
		introduce(m.mu.slots[t.ID])
	}
}

// tellAgain tells partitions what a crash may have kept from them: an id that waits there was
// replaced or cancelled in another one. It comes before any delivery. What a full disk holds up
// goes on behind the start.
func (m *Manager) tellAgain(partitions ...*Partition) {
	for _, p := range partitions {
		if err := p.TellAtStart(); err != nil {
			p.Failed(m.teller.what, err)
			m.teller.want(p)
		}
	}
}

// indexFailure returns why a partition is offline for the index alone. All share it, so that none
// would be served until the next start, which rebuilds it: the sooner that comes, the better.
func (m *Manager) indexFailure() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, slots := range m.mu.slots {
		for _, s := range slots {
			if s.offline != nil && errors.Is(s.offline, timer.ErrIndex) {
				return s.offline.Err
			}
		}
	}
	return nil
}

// openSlot opens a partition of a topic. Of spec it fills in what the metadata says.
func (m *Manager) openSlot(t *metadata.Topic, index int32, spec Spec) slot {
	spec.Topic, spec.Index, spec.Meta = t.Name, index, t.Partitions[index]
	spec.Dir = m.partitionDir(t.ID, index)
	var err error
	if !spec.Empty {
		spec.Empty, err = m.lookIntoFolder(spec.Dir)
	}
	var p *Partition
	if err == nil {
		spec.Config = m.configOf(t)
		p, err = openPartition(m.node, spec)
	}
	if err == nil {
		return slot{partition: p, names: spec.Siblings}
	}
	name := fmt.Sprintf("%s-%d", t.Name, index)
	if !passes(err) { // of the others the reopener tells, once for all
		m.o.Logger.Error("partition is offline", zap.String("partition", name), zap.Error(err))
	}
	return slot{offline: &OfflineError{Partition: name, Err: err}, names: spec.Siblings}
}

// lookIntoFolder says whether a partition's folder is empty: then it was never used. Folders are
// made before the topic is, so a missing one was taken away by somebody.
func (m *Manager) lookIntoFolder(dir string) (empty bool, err error) {
	names, err := m.o.FS.List(dir)
	if errors.Is(err, fs.ErrNotExist) {
		err = fmt.Errorf("its folder %s is missing; restore it, or delete the topic: %w", dir, err)
	}
	return err == nil && len(names) == 0, err
}

func (m *Manager) partitionDir(id metadata.TopicID, index int32) string {
	return m.o.FS.PathJoin(m.o.DataDir, topicsDir, fmt.Sprintf("%s-%d", id, index))
}

func (m *Manager) startSchedules() {
	for _, p := range m.partitions() {
		p.startSchedule()
	}
}

// Image returns the metadata whose topics are open.
func (m *Manager) Image() *metadata.Image { return m.image.Load() }

// ClusterID returns the id that was chosen at the first start.
func (m *Manager) ClusterID() string { return m.Image().ClusterID() }

// MetadataEnd returns the offset that the next command of the metadata gets.
func (m *Manager) MetadataEnd() batch.Offset { return m.store.End() }

// NodeID returns this node's id.
func (m *Manager) NodeID() int32 { return m.o.NodeID }

// Partition finds a partition of a topic: ErrUnknownPartition, or *OfflineError.
func (m *Manager) Partition(id metadata.TopicID, index int32) (*Partition, error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	slots := m.mu.slots[id]
	if index < 0 || int(index) >= len(slots) {
		return nil, fmt.Errorf("%w: topic %s has no partition %d here", ErrUnknownPartition, id, index)
	}
	if slots[index].offline != nil {
		return nil, slots[index].offline
	}
	return slots[index].partition, nil
}

// partitions returns all that are in service.
func (m *Manager) partitions() []*Partition {
	m.mu.RLock()
	defer m.mu.RUnlock()
	var all []*Partition
	for _, slots := range m.mu.slots {
		for _, s := range slots {
			if s.offline == nil {
				all = append(all, s.partition)
			}
		}
	}
	return all
}

// hasOffline says whether a partition is out of service.
func (m *Manager) hasOffline() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, slots := range m.mu.slots {
		if slices.ContainsFunc(slots, func(s slot) bool { return s.offline != nil }) {
			return true
		}
	}
	return false
}

// takeOffline takes a partition out of service after damage was found in it.
func (m *Manager) takeOffline(p *Partition) {
	reason := p.Offline()
	if reason == nil {
		return // It was closed before.
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	for id, slots := range m.mu.slots {
		for i := range slots {
			if slots[i].partition == p && slots[i].offline == nil {
				m.mu.tally.retire(id, p)
				slots[i].offline = reason
			}
		}
	}
}

// NextProducerID hands out an id that was never handed out before, in this life or an earlier one.
func (m *Manager) NextProducerID() (batch.ProducerID, error) {
	m.ids.Lock()
	defer m.ids.Unlock()
	if m.ids.next == m.ids.end {
		c := metadata.Command{TakeIDs: &metadata.TakeIDs{Count: producerIDBlock}}
		r, err := m.propose(c)
		if err != nil {
			return 0, err
		}
		m.ids.next, m.ids.end = r.FirstID, r.LastIDPlus
	}
	id := m.ids.next
	m.ids.next++
	return id, nil
}

// propose makes a command durable; a failing disk ends the process like everywhere else.
func (m *Manager) propose(c metadata.Command) (metadata.Result, error) {
	results, err := m.proposeAll([]metadata.Command{c})
	if err != nil {
		return metadata.Result{}, err
	}
	return results[0], results[0].Refused
}

// proposeAll is propose for several commands, which are made durable together. With ErrStorage
// nothing of them is on the disk. Who comes while the manager closes is refused: what a change
// would open, nobody would close.
func (m *Manager) proposeAll(commands []metadata.Command) ([]metadata.Result, error) {
	m.mu.RLock()
	closed := m.mu.closed
	m.mu.RUnlock()
	if closed {
		return nil, fmt.Errorf("%w: the server stops", metadata.ErrClosed)
	}
	results, err := m.store.ProposeAll(commands)
	switch {
	case err == nil:
	case errors.Is(err, metadata.ErrClosed):
		m.fail(err)
	case log.IsTransient(err):
		err = fmt.Errorf("%w: %w", ErrStorage, err)
	}
	return results, err
}

// fail is where every write and fsync error ends: nothing is acknowledged from now on, since every
// log that failed refuses, and the owner is told to exit.
func (m *Manager) fail(err error) {
	m.failOnce.Do(func() {
		m.o.Logger.Error("data directory failed; nothing more is acknowledged", zap.Error(err))
		m.o.OnFailure(err)
	})
}

// Close stops deliveries, flushes and checkpoints every partition, and releases the directory.
func (m *Manager) Close() error {
	if m.beginClose() {
		return m.closeParts()
	}
	return nil
}

// beginClose waits for the change that is under way and lets no other begin. It reports false if
// somebody else has begun to close.
func (m *Manager) beginClose() bool {
	m.admin.Lock()
	defer m.admin.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	was := m.mu.closed
	m.mu.closed = true
	return !was
}

// closeParts closes whatever open has opened, in the reverse order.
func (m *Manager) closeParts() error {
	var errs []error
	if m.index != nil {
		m.index.Interrupt() // first: on a full disk, who is to stop may wait for the index
	}
	if m.reopener != nil {
		m.reopener.stop()
	}
	if m.cleaner != nil {
		m.cleaner.stop()
	}
	if m.clocks != nil {
		m.clocks.stop()
	}
	if m.keeper != nil {
		m.keeper.stop()
	}
	if m.saver != nil {
		m.saver.stop()
	}
	if m.teller != nil {
		m.teller.stop()
	}
	errs = append(errs, m.closePartitions())
	if m.committer != nil {
		errs = append(errs, m.committer.Close())
	}
	if m.journal != nil {
		errs = append(errs, m.journal.Close())
	}
	if m.index != nil {
		errs = append(errs, m.index.Close())
	}
	var end batch.Offset
	if m.store != nil {
		end = m.store.End()
		errs = append(errs, m.store.Close())
	}
	if m.guard != nil {
		m.clocks.saveOrWarn()
	}
	if m.opened && errors.Join(errs...) == nil && !m.hasOffline() {
		m.noteCleanStop(end)
	}
	errs = append(errs, m.dir.Close())
	return errors.Join(errs...)
}

// closeParallelMax bounds how many partitions are closed at once: each waits for the disk a few
// times, and what many wait for together costs a file system little more than what one waits for.
const closeParallelMax = 32

// closePartitions closes every partition that was opened. One that is offline has failed already:
// what its closing meets is no news.
func (m *Manager) closePartitions() error {
	m.mu.RLock()
	var all []slot
	for _, slots := range m.mu.slots {
		all = append(all, slots...)
	}
	m.mu.RUnlock()
	return errors.Join(m.eachSlot(all, func(s slot) error {
		if err := s.partition.close(); s.offline == nil {
			return err
		}
		return nil
	})...)
}

// eachSlot calls fn, several at a time, for the slots that have a partition, and returns its
// errors.
func (m *Manager) eachSlot(all []slot, fn func(s slot) error) []error {
	errs := make([]error, len(all))
	var group errgroup.Group
	group.SetLimit(closeParallelMax)
	if m.o.Manual {
		group.SetLimit(1)
	}
	for i, s := range all {
		if s.partition != nil {
			group.Go(func() error {
				errs[i] = fn(s)
				return nil
			})
		}
	}
	_ = group.Wait() // the errors are in errs
	return errs
}
