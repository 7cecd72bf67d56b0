package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/background"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/backup/cutter"
	"github.com/chronosdb/chronosdb/replication/backup/intake"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/replication/reassign"
	"github.com/chronosdb/chronosdb/replication/scrub"
	"github.com/chronosdb/chronosdb/replication/upkeep"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/alarm"
	"github.com/chronosdb/chronosdb/timer/index"
)

// Open locks and recovers a data directory, and starts to serve its partitions. A partition with
// corruption below its flushed end stays offline, with an error that names the file and position.
// The other partitions are served. If the shared schedule index is corrupt, Open returns
// index.ErrFailed, and the next Open rebuilds the index from the logs. A schedule that catches up
// in the background may find either kind of corruption after Open has returned. A corrupt index is
// then reported to Options.OnFailure.
func Open(o Options) (*Manager, error) { return OpenContext(context.Background(), o) }

// OpenContext is like Open, but a broker stops waiting for its cluster when ctx ends.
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
	m.background = background.NewLimiter(clock.Real())
	if err = m.openReserve(m.reads); err == nil {
		m.o.FS = vfs.WithStallTimer(m.o.FS)
		err = m.open(ctx)
	}
	if err != nil {
		return nil, errors.Join(m.adviseBroker(err), m.closeComponents())
	}
	return m, nil
}

func (m *Manager) storeOptions(isReplicated bool) metadata.StoreOptions {
	o := metadata.StoreOptions{
		FS: m.o.FS, Dir: m.o.FS.PathJoin(m.o.DataDir, datadir.Metadata), Clock: m.o.Clock,
		Logger: m.o.Logger, Replicated: isReplicated, AcceptLoss: m.acceptsLoss(),
	}
	if isReplicated {
		o.SnapshotEvery = m.broker.SnapshotEvery()
	}
	return o
}

// openMetadata checks which node owns the directory, loads the metadata, and records that a new run
// has begun.
func (m *Manager) openMetadata(ctx context.Context) error {
	restored, err := datadir.ReadFinishedRestore(m.o.FS, m.o.DataDir)
	if err != nil {
		return err
	}
	if err = m.checkMembership(); err == nil {
		err = m.readInventory()
	}
	if err == nil && m.broker != nil {
		err = m.checkBrokerMetadata()
	}
	if err == nil && m.broker != nil {
		err = adviseRestored(restored, m.joinCluster(ctx))
	}
	if err == nil {
		m.cleanShutdown, err = m.claimRestored()
	}
	if err == nil {
		err = m.guardClock()
	}
	if err == nil {
		err = m.openStore()
	}
	if err == nil && m.broker != nil {
		err = m.broker.CheckPeers(ctx, m.store.Image())
	}
	if err != nil {
		return err
	}
	m.hasPassedChecks = true
	m.clocks.saveOrWarn() // Start even on a full disk, so that space can be freed.
	m.image.Store(m.store.Image())
	m.followRestore(m.store.Image())
	m.cleanShutdown = m.cleanShutdown || m.wasStoppedCleanly() // before this run's first command
	if m.broker != nil {
		err = m.removeCleanStop()
	} else {
		m.judgeInventory()
		err = m.beginEpoch()
	}
	if err != nil {
		return err
	}
	// Only now, so that a refused start leaves the directory to the release that wrote it.
	return log.RaiseFormat(m.o.FS, m.o.DataDir)
}

func (m *Manager) open(ctx context.Context) (err error) {
	m.mu.slots = map[metadata.TopicID][]slot{}
	m.peers = cluster.Alone(m.o.NodeID, m.Partition)
	if m.broker != nil {
		m.peers = m.broker.Peers()
	}
	m.scrubber = m.newScrubber()
	if err := m.openMetadata(ctx); err != nil {
		return err
	}
	m.noteMetadata()
	for _, step := range []func() error{m.makeTopicsDir, m.openJournal, m.openIndex, m.openSharing} {
		if err := step(); err != nil {
			return err
		}
	}
	m.committer = log.NewCommitter(log.CommitterOptions{
		Mode: m.o.FsyncMode, Interval: m.o.FsyncInterval, Clock: m.o.Clock,
		Manual: m.o.Manual, OnFailure: m.fail, Journal: m.journal, Buffers: m.buffers,
		Sharing: m.sharing, Dir: m.dir,
	})
	m.newJobs()
	m.remote = m.newRemote()
	m.node = m.newPartitionNode()
	m.cleaner = upkeep.NewCleaner(upkeep.CleanerOptions{
		Clock: m.o.Clock, FS: m.o.FS, DataDir: m.o.DataDir, Schedules: m.node.Schedules,
		Partitions: m.partitions, KnowsConfigs: m.knowsConfigs, Interval: m.o.CompactionInterval,
		MapBytes: m.o.CompactionMapBytes, BytesPerSecond: m.o.CompactionBytesPerSecond,
	})
	m.incoming = m.newIntakeDisk()
	if m.broker != nil {
		err = m.broker.Open(m.node, m.store, &host{m, map[metadata.TopicID]bool{}}, m.cleanShutdown)
	} else {
		err = m.openSingleNode()
	}
	if err != nil {
		return err
	}
	m.noteAllOpened()
	m.saveInventory()
	m.serve()
	return nil
}

// newJobs creates the background jobs that partitions request.
func (m *Manager) newJobs() {
	m.keeper = upkeep.NewHousekeeper(upkeep.HousekeeperOptions{
		Clock: m.o.Clock, Logger: m.o.Logger, Index: m.index, Inventory: m.inventory,
		Partitions: m.partitions, KnowsConfigs: m.knowsConfigs, SaveClock: m.clocks.saveOrWarn,
		RetentionLimits: m.retentionLimits, RetentionInterval: m.o.RetentionInterval,
		TailBytesMax: m.o.TailBytesMax,
	})
	m.saver = upkeep.NewWorker(m.o.Clock, "saving message IDs", (*partition.Partition).SaveIDs)
	m.propagator = upkeep.NewWorker(m.o.Clock,
		"propagating cancellations and replacements to other partitions",
		(*partition.Partition).Propagate)
	// A forward may wait for long, and must not delay the cancellations of other topics.
	m.forwarder = upkeep.NewWorker(m.o.Clock, "forwarding requests to their runs",
		(*partition.Partition).Propagate)
	m.forwarder.IsConcurrent = true
	m.holdChecker = upkeep.NewWorker(m.o.Clock, "releasing recurring records",
		(*partition.Partition).CheckHolds)
	m.propagator.IsConcurrent, m.holdChecker.IsConcurrent = m.broker != nil, true
	m.reopener = newReopener(m)
}

func (m *Manager) requestPropagation(p *partition.Partition) {
	if p.Config().HoldsRuns {
		m.forwarder.Request(p)
	} else {
		m.propagator.Request(p)
	}
}

// openSingleNode opens the partitions of a node that is not part of a cluster.
func (m *Manager) openSingleNode() error {
	if err := m.purgeDeleted(); err != nil {
		return err
	}
	unknown, err := m.contents().UnknownPartitions(m.store.Image())
	if err != nil {
		return err
	}
	for _, path := range unknown {
		m.o.Logger.Warn("this directory belongs to no topic and is left in place",
			zap.String("folder", path))
	}
	m.incoming.Follow(m.store.Image().Incoming())
	m.openTopics()
	if err := m.indexFailure(); err != nil {
		return err
	}
	m.image.Store(m.store.Image())
	return nil
}

// serve starts the schedules and the background jobs, after the partitions have been recovered.
func (m *Manager) serve() {
	m.mu.Lock()
	m.mu.isServing = true
	m.mu.Unlock()
	m.diskKeeper = startDiskKeeper(m)
	m.propagateAtStart(m.partitions()...)
	if !m.o.Manual {
		m.saver.Start()
		m.propagator.Start()
		m.forwarder.Start()
		m.holdChecker.Start()
	}
	m.startSchedules()
	for _, t := range m.Image().Topics() {
		all := m.partitionsOf(t)
		m.pauseNewPartitions(all, all)
	}
	m.clocks.start()
	m.eraser = startEraser(m)
	m.startRemote()
	if !m.o.Manual {
		m.keeper.Start()
		m.cleaner.Start()
		m.scrubber.Start()
	}
	m.cuts = cutter.New(cutter.Options{
		Node: m.o.NodeID, FS: m.o.FS, DataDir: m.o.DataDir, Clock: m.o.Clock, Logger: m.o.Logger,
		Peers: m.peers, Hold: &m.node.CommitHold, Image: m.Image, Partition: m.Partition,
		TopicDefaults: m.startupDefaults,
	})
	m.intake = intake.NewService(m.incoming, m.peers, m.Image)
	m.Operations = pending.NewOperations(m.peers, m, m.pausesAtOnce())
	m.opened = true
	if m.broker != nil {
		m.reassigner = reassign.New(m.broker, m, m.o.Clock, m.o.Logger)
		m.broker.Start()
		return
	}
	m.reopener.start()
}

// newPartitionNode returns the resources that all partitions share. The journal, the index and the
// background jobs must already exist.
func (m *Manager) newPartitionNode() *partition.Node {
	return &partition.Node{
		FS: m.o.FS, Clock: m.guard, Logger: m.o.Logger,
		FsyncMode: m.o.FsyncMode, SegmentBytes: m.o.SegmentBytes, DedupTTL: m.o.DedupTTL,
		TickMs: m.o.TickMs, WheelSize: m.o.WheelSize, Manual: m.o.Manual,
		ProducerIDExpiration: m.o.ProducerIDExpiration,

		Committer: m.committer, Journal: m.journal, Buffers: m.buffers, Index: m.index,
		Validator: validator.New(m.o.Clock), Recoveries: timer.NewRecoveries(m.o.OpenCatchUpMax),
		Alarms: alarm.NewSet(m.guard), Schedules: timer.NewResources(m.o.ScheduleLimits),
		Background: m.background, Reserve: m.reserve, Sharing: m.sharing, Tier: m.remote,
		Inventory: m.inventory, OnFailure: m.fail, OnOffline: m.takeOffline,
		OnTail: m.keeper.AddTail, RequestCheckpoint: m.keeper.RequestCheckpoint,
		RequestIDSave: m.saver.Request, RequestPropagation: m.requestPropagation,
		RequestHoldCheck: m.holdChecker.Request,
		CommitOnce:       m.CommitOnce, KnowsConfigs: m.knowsConfigs,
		KeepsOwner: m.keepsOwner, ChargeRun: m.chargeRun, Jobs: task.NewGroup(),
		Queues: partition.NewQueues(m.o.ServesQueues),
	}
}

// beginEpoch generates the cluster ID at the first start, and raises the leader epoch of every
// partition at each start. The position that identifies a pending record includes the epoch, so a
// new record never reuses the position of a record that a crash lost. The same write raises a
// single node to the feature level of this version.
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
		return m.otherNodeError(node)
	}
	c := metadata.Command{RaiseEpochs: &metadata.RaiseEpochs{Node: m.o.NodeID}}
	commands := append(m.skipLostCommands(c), c)
	if m.store.Image().Level() < metadata.FeatureLevel {
		commands = append(commands,
			metadata.Command{RaiseLevel: &metadata.RaiseLevel{Level: metadata.FeatureLevel}})
	}
	_, err := m.store.ProposeAll(commands)
	return err
}

func (m *Manager) otherNodeError(owner int32) error {
	return fmt.Errorf(
		"%w: %s was created for node ID %d, but this node has ID %d; start with --node-id %d",
		ErrOtherNode, m.o.DataDir, owner, m.o.NodeID, owner)
}

// claimRestored ends the time in which a restore may update the directory. It precedes the first
// write, and follows the checks of the flags, so that a refused start does not use up a standby. It
// reports whether the logs are as a restore has closed them.
func (m *Manager) claimRestored() (isUntouched bool, _ error) {
	r, err := datadir.ReadFinishedRestore(m.o.FS, m.o.DataDir)
	if r == nil {
		return false, err
	}
	if r.Node != m.o.NodeID {
		return false, m.otherNodeError(r.Node)
	}
	return true, datadir.RemoveRestore(m.o.FS, m.o.DataDir)
}

// adviseRestored adds the remedy for a restored broker whose peers belong to another cluster.
func adviseRestored(r *datadir.RestoreState, err error) error {
	if r == nil || !errors.Is(err, cluster.ErrOtherCluster) {
		return err
	}
	return fmt.Errorf("%w: its peers belong to another cluster than %s, which was restored from "+
		"backup %s; run chronos restore for all brokers with the same --backup, --topic, --peers and "+
		"--name, and start none of them with an empty directory before the others run",
		cluster.ErrRefused, r.ClusterID, r.Backup)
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

// openParallelMax bounds how many partitions are opened concurrently. A few would suffice to
// overlap reading with verification. The limit is higher because each partition is also synced, and
// file systems batch concurrent syncs.
const openParallelMax = 16

// openTopics opens every partition in the metadata. A partition that fails to open is marked
// offline.
func (m *Manager) openTopics() {
	topics := m.store.Image().Topics()
	all, todo := make([][]slot, len(topics)), []openTask(nil)
	for i, t := range topics {
		all[i] = slices.Repeat([]slot{{siblings: partition.NewSiblings()}}, len(t.Partitions))
		for k := range all[i] {
			todo = append(todo, openTask{t, int32(k), &all[i][k]})
		}
	}
	m.openSlots(todo)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.retired.register(topics...)
	for i, t := range topics {
		linkSiblings(all[i])
		m.mu.slots[t.ID] = all[i]
	}
}

// openSlots opens partitions concurrently. Their slots must not be published yet.
func (m *Manager) openSlots(todo []openTask) {
	dirs := make([]string, len(todo))
	for i, o := range todo {
		dirs[i] = m.dirOf(o)
	}
	progress := newOpenProgress(&m.o, OpenPartitions, len(dirs))
	if !m.cleanShutdown { // There is nothing to read after a clean shutdown.
		progress.tails = func(done map[string]bool) int64 { return tailsOf(&m.o, dirs, done) }
	}
	m.inParallel(len(todo), openParallelMax, func(i int) { // Failures are stored in the slots.
		read := &partitionRead{all: progress}
		spec := partition.Spec{CleanShutdown: m.cleanShutdown && !m.opened, OnRead: read.onRead}
		m.openInto(todo[i], spec)
		if !m.opened {
			progress.done(dirs[i], read.bytes)
		}
	})
	for _, o := range todo {
		if p := o.slot.partition; p != nil {
			// The partition may have failed already, while takeOffline could not find its slot.
			o.slot.offline = p.Offline()
		}
	}
}

// propagateAtStart repeats any propagation of cancellations and replacements that a crash may have
// interrupted. It must run before any delivery. If it fails, for example on a full disk, the
// propagator continues in the background.
func (m *Manager) propagateAtStart(partitions ...*partition.Partition) {
	for _, p := range partitions {
		if err := p.PropagateAtStart(); err != nil {
			p.JobFailed(m.propagator.Name, err)
			m.propagator.Request(p)
		}
	}
}

// indexFailure returns the error of a partition that is offline because the schedule index failed,
// or nil. All partitions share the index, and only a restart rebuilds it, so Open fails at once.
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
