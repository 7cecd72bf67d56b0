package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/replication/scrub"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/index"
)

// Open locks and recovers a data directory and starts to serve what is in it. A partition with
// damage below its flushed end is left offline with an error that names file and position; the
// others are served. Damage of the schedule index, which all share, is index.ErrFailed: the next
// Open makes the index anew from the logs.
func Open(o Options) (*Manager, error) { return OpenContext(context.Background(), o) }

// OpenContext is Open for a broker, which waits for its cluster until ctx ends.
func OpenContext(ctx context.Context, o Options) (*Manager, error) {
	o.EnsureDefaults()
	if err := o.Validate(); err != nil {
		return nil, err
	}
	if err := o.FS.MkdirAll(o.DataDir, 0o755); err != nil {
		return nil, fmt.Errorf("make data directory %s: %w", o.DataDir, err)
	}
	dir, err := log.OpenDir(o.FS, o.DataDir, o.Clock.Now())
	if err != nil {
		return nil, adviseFormat(&o, err)
	}
	m := &Manager{o: o, dir: dir, broker: o.Broker, reads: scrub.WatchReads(o.FS)}
	m.o.FS = vfs.WithStallTimer(m.reads)
	if err := m.open(ctx); err != nil {
		return nil, errors.Join(m.adviseBroker(err), m.closeParts())
	}
	return m, nil
}

func (m *Manager) storeOptions(isReplicated bool) metadata.StoreOptions {
	o := metadata.StoreOptions{
		FS: m.o.FS, Dir: m.o.FS.PathJoin(m.o.DataDir, datadir.Metadata), Clock: m.o.Clock,
		Logger: m.o.Logger, Replicated: isReplicated,
	}
	if isReplicated {
		o.SnapshotEvery = m.broker.SnapshotEvery()
	}
	return o
}

// openMetadata finds out whose the directory is and what it has, and notes that a life begins.
func (m *Manager) openMetadata(ctx context.Context) (err error) {
	if err = m.checkMembership(); err == nil && m.broker != nil {
		err = m.enter(ctx)
	}
	if err == nil {
		err = m.guardClock()
	}
	if err == nil {
		m.store, err = metadata.OpenStore(m.storeOptions(m.broker != nil))
	}
	if err != nil {
		return err
	}
	m.image.Store(m.store.Image())
	m.settled = m.wasStoppedCleanly() // before the first command of this life
	if m.broker != nil {
		return m.forgetCleanStop()
	}
	return m.beginEpoch()
}

func (m *Manager) open(ctx context.Context) (err error) {
	path := m.o.FS.PathJoin
	m.mu.slots = map[metadata.TopicID][]slot{}
	m.scrubber = m.newScrubber()
	if err := m.openMetadata(ctx); err != nil {
		return err
	}
	m.index, err = index.Open(m.o.FS, path(m.o.DataDir, datadir.Index), m.o.Logger)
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
	m.saver = newWorker(m, "saving message ids", (*partition.Partition).SaveIDs)
	m.teller = newWorker(m, "telling other partitions of an id", (*partition.Partition).Tell)
	m.teller.isApart = m.broker != nil
	m.reopener = newReopener(m)
	m.node = m.forPartitions()
	if err := m.makeTopicsDir(); err != nil {
		return err
	}
	if m.broker != nil {
		err = m.broker.Open(m.node, m.store, &host{m, map[metadata.TopicID]bool{}}, m.settled)
	} else {
		err = m.openAlone()
	}
	if err != nil {
		return err
	}
	m.serve()
	return nil
}

// openAlone opens the partitions of a node whose metadata is its own.
func (m *Manager) openAlone() error {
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
	return nil
}

// serve starts all that runs, over partitions that are recovered.
func (m *Manager) serve() {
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
	if !m.o.Manual {
		m.scrubber.Start()
	}
	if m.opened = true; m.broker != nil {
		m.leaders = pending.NewCluster(m.broker, m, m.pausesAtOnce())
		m.broker.Start()
		return
	}
	m.reopener.start()
}

// forPartitions returns what the partitions share. The journal, the index and the goroutines that
// serve partitions are there by now.
func (m *Manager) forPartitions() *partition.Node {
	return &partition.Node{
		FS: m.o.FS, Clock: m.guard, Logger: m.o.Logger,
		FsyncMode: m.o.FsyncMode, SegmentBytes: m.o.SegmentBytes, DedupTTL: m.o.DedupTTL,
		TickMs: m.o.TickMs, WheelSize: m.o.WheelSize, Manual: m.o.Manual,
		Committer: m.committer, Journal: m.journal, Buffers: m.buffers, Index: m.index,
		Validator: validator.New(m.o.Clock),
		OnFailure: m.fail, OnOffline: m.takeOffline,
		OnTouched: m.keeper.noteTouched, OnTail: m.keeper.noteTail,
		WantCheckpoint: m.keeper.wantCheckpoint,
		WantIDsSaved:   m.saver.want, WantTelling: m.teller.want,
		CommitOnce: m.CommitOnce, KnowsConfigs: m.knowsConfigs,
	}
}

// beginEpoch gives the cluster an id at the very first start, and raises the leader epoch of every
// partition at each: a position names the epoch, so nothing that a crash undid can share a name
// with what comes after it.
func (m *Manager) beginEpoch() error {
	if m.store.Image().ClusterID() == "" {
		c := metadata.Command{FormatCluster: &metadata.FormatCluster{
			ClusterID: cluster.NewClusterID(), Node: m.o.NodeID,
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
	dir := m.o.FS.PathJoin(m.o.DataDir, datadir.Topics)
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
	topics := m.store.Image().Topics()
	all, todo := make([][]slot, len(topics)), []opening(nil)
	for i, t := range topics {
		all[i] = slices.Repeat([]slot{{siblings: partition.NewSiblings()}}, len(t.Partitions))
		for k := range all[i] {
			todo = append(todo, opening{t, int32(k), &all[i][k]})
		}
	}
	m.openSlots(todo)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.retired.admit(topics...)
	for i, t := range topics {
		introduce(all[i])
		m.mu.slots[t.ID] = all[i]
	}
}

// openSlots opens partitions, several at a time, into slots that nobody else has yet.
func (m *Manager) openSlots(todo []opening) {
	dirs := make([]string, len(todo))
	for i, o := range todo {
		dirs[i] = m.dirOf(o)
	}
	progress := newOpenProgress(&m.o, OpenPartitions, len(dirs))
	if !m.settled { // else there is nothing to read
		progress.tails = func(done map[string]bool) int64 { return tailsOf(&m.o, dirs, done) }
	}
	var group errgroup.Group
	group.SetLimit(openParallelMax)
	if m.o.Manual {
		group.SetLimit(1)
	}
	for i, o := range todo {
		group.Go(func() error {
			read := &partitionRead{all: progress}
			m.openInto(o, partition.Spec{Settled: m.settled && !m.opened, OnRead: read.note})
			if !m.opened {
				progress.done(dirs[i], read.bytes)
			}
			return nil
		})
	}
	_ = group.Wait() // a partition that cannot be opened is offline, which is no error here
	for _, o := range todo {
		if p := o.slot.partition; p != nil { // It may have gone offline before anybody could find it.
			o.slot.offline = p.Offline()
		}
	}
}

// tellAgain tells partitions what a crash may have kept from them: an id that waits there was
// replaced or cancelled in another one. It comes before any delivery. What a full disk holds up
// goes on behind the start.
func (m *Manager) tellAgain(partitions ...*partition.Partition) {
	for _, p := range partitions {
		if err := p.TellAtStart(); err != nil {
			p.JobFailed(m.teller.what, err)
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
			if s.offline != nil && errors.Is(s.offline, index.ErrFailed) {
				return s.offline.Err
			}
		}
	}
	return nil
}

func (m *Manager) startSchedules() {
	for _, p := range m.partitions() {
		p.Start()
	}
}
