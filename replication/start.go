package replication

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/index"
)

// Open locks and recovers a data directory and starts to serve what is in it. A partition with
// damage below its flushed end is left offline with an error that names file and position; the
// others are served. Damage of the schedule index, which all share, is index.ErrFailed: the next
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
		FS: m.o.FS, Dir: path(m.o.DataDir, datadir.Metadata), Clock: m.o.Clock, Logger: m.o.Logger,
	})
	if err != nil {
		return err
	}
	if err := m.checkMembership(); err != nil {
		return err
	}
	m.settled = m.wasStoppedCleanly() // before the first command of this life
	if err := m.beginEpoch(); err != nil {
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
	if err := m.member.open(); err != nil {
		return err
	}
	m.image.Store(m.store.Image())
	m.serve()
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
	m.reopener.start()
	m.member.start()
	m.opened = true
}

// forPartitions returns what the partitions share. The journal, the index and the goroutines that
// serve partitions are there by now.
func (m *Manager) forPartitions() *partition.Node {
	node := &partition.Node{
		FS: m.o.FS, Clock: m.guard, Logger: m.o.Logger,
		FsyncMode: m.o.FsyncMode, SegmentBytes: m.o.SegmentBytes, DedupTTL: m.o.DedupTTL,
		TickMs: m.o.TickMs, WheelSize: m.o.WheelSize, Manual: m.o.Manual,
		Committer: m.committer, Journal: m.journal, Buffers: m.buffers, Index: m.index,
		Validator: validator.New(),
		OnFailure: m.fail, OnOffline: m.takeOffline,
		OnTouched: m.keeper.noteTouched, OnTail: m.keeper.noteTail,
		WantCheckpoint: m.keeper.wantCheckpoint,
		WantIDsSaved:   m.saver.want, WantTelling: m.teller.want,
		CommitOnce: m.CommitOnce,
	}
	if m.o.Member != nil {
		m.member = newMember(m)
		node.Group = m.member
	}
	return node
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
	m.mu.retired.admit(topics...)
	m.mu.Unlock()
	var group errgroup.Group
	group.SetLimit(openParallelMax)
	if m.o.Manual {
		group.SetLimit(1)
	}
	for _, t := range topics {
		siblings := partition.NewSiblings()
		slots := make([]slot, len(t.Partitions))
		m.mu.Lock()
		m.mu.slots[t.ID] = slots
		m.mu.Unlock()
		for j := range t.Partitions {
			group.Go(func() error {
				read := &partitionRead{all: progress}
				spec := partition.Spec{Siblings: siblings, Settled: m.settled, OnRead: read.note}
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
