package replication

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/background"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/space"
	"github.com/chronosdb/chronosdb/replication/backup/cutter"
	"github.com/chronosdb/chronosdb/replication/backup/intake"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/replication/reassign"
	"github.com/chronosdb/chronosdb/replication/scrub"
	"github.com/chronosdb/chronosdb/replication/tier"
	"github.com/chronosdb/chronosdb/replication/upkeep"
	"github.com/chronosdb/chronosdb/timer/index"
)

// producerIDBlock is the number of producer IDs that one metadata command allocates, as in Kafka. A
// restart skips the unused IDs of a block, which is harmless because there are 2^63.
const producerIDBlock = 1000

// Manager owns a data directory: its lock, metadata and partitions, and the group commit and
// schedule index that the partitions share.
type Manager struct {
	*pending.Operations

	o             Options
	dir           *log.Dir
	reads         *scrub.ReadWatch // tracks the failed reads of o.FS
	reserve       *space.Reserve   // nil without Options.DiskReserve
	diskKeeper    *diskKeeper
	inventory     *inventory.Inventory
	store         *metadata.Store
	index         *index.Pebble
	journal       *journal.Journal // nil in periodic mode
	sharing       *log.Sharing
	buffers       *log.Buffers // nil in periodic mode
	background    *background.Limiter
	committer     *log.Committer
	node          *partition.Node
	failOnce      sync.Once
	image         atomic.Pointer[metadata.Image] // published once its topics are open
	guard         *clock.Guard                   // Open installs it as o.Clock
	clocks        *clockKeeper
	keeper        *upkeep.Housekeeper
	cleaner       *upkeep.Cleaner
	eraser        *eraser
	saver         *upkeep.Worker // saves message IDs to the index
	propagator    *upkeep.Worker // propagates cancellations and replacements
	forwarder     *upkeep.Worker // propagates the requests of workflow queues
	holdChecker   *upkeep.Worker // releases recurring records whose edit has not arrived
	reopener      *reopener
	scrubber      *scrub.Scrubber
	broker        *cluster.Broker // nil on a single node
	peers         *cluster.Peers
	reassigner    *reassign.Service // nil on a single node
	remote        *tier.Service
	cuts          *cutter.Service
	incoming      *intake.Disk // writes the topics that are being restored
	intake        *intake.Service
	cleanShutdown bool // the previous run closed every log; constant after Open
	opened        bool // Open has succeeded; constant after Open

	retentionGuard atomic.Pointer[RetentionGuard]

	// admin serializes the creation, deletion and modification of topics on a single node. It is held
	// across several fsyncs. In a cluster, the metadata Raft group orders these changes.
	admin lockorder.Mutex[lockorder.ManagerAdmin]

	mu struct { // held only briefly
		lockorder.RWMutex[lockorder.Manager]
		slots   map[metadata.TopicID][]slot
		retired retiredMetrics
		closed  bool
		// isServing means that the start has tried to open every partition.
		isServing bool
	}
	ids struct { // the unused producer IDs of the current block
		lockorder.Mutex[lockorder.ProducerIDs]
		next, end batch.ProducerID
		failure   error        // error of the last failed allocation
		failures  atomic.Int64 // number of failed allocations; read without the lock
	}

	dirsMade atomic.Int64 // by makeDirs; see unsyncedDirsMax

	hasPassedChecks   bool // A start that is refused before that saves no state.
	listsAllLogs      bool // datadir.Contents.ListsAllLogs, as this start has found the directory
	isInventoryMarked atomic.Bool
}

// Image returns the published metadata image, whose topics are open.
func (m *Manager) Image() *metadata.Image { return m.image.Load() }

// ClusterID returns the cluster ID, which was generated at the first start.
func (m *Manager) ClusterID() string { return m.Image().ClusterID() }

// MetadataEnd returns the end offset of the metadata log.
func (m *Manager) MetadataEnd() batch.Offset { return m.store.End() }

// NodeID returns this node's ID.
func (m *Manager) NodeID() int32 { return m.o.NodeID }

// NextProducerID returns a producer ID that has never been returned before, even across restarts.
func (m *Manager) NextProducerID() (batch.ProducerID, error) {
	failures := m.ids.failures.Load()
	m.ids.Lock()
	defer m.ids.Unlock()
	if m.ids.next == m.ids.end {
		// Without a quorum, an allocation takes seconds to fail. Callers that waited during a failed
		// attempt share its error. Otherwise the queue would grow for as long as clients retry.
		if m.broker != nil && m.ids.failures.Load() != failures {
			return 0, m.ids.failure
		}
		c := metadata.Command{AllocateProducerIDs: &metadata.AllocateProducerIDs{Count: producerIDBlock}}
		r, err := m.allocateIDs(c)
		if err != nil {
			m.ids.failure = err
			m.ids.failures.Add(1)
			return 0, err
		}
		m.ids.next, m.ids.end = r.FirstID, r.EndID
	}
	id := m.ids.next
	m.ids.next++
	return id, nil
}

// IsIsolated reports whether this node is a broker that has lost contact with the metadata quorum.
func (m *Manager) IsIsolated() bool { return m.broker != nil && m.broker.View().IsIsolated() }

// allocateIDs commits the command that allocates a block of producer IDs.
func (m *Manager) allocateIDs(c metadata.Command) (r metadata.Result, err error) {
	if m.broker == nil {
		return m.propose(c)
	}
	if m.IsIsolated() { // Waiting for the quorum would keep the producer from moving on.
		return r, cluster.ErrNoMetadataQuorum
	}
	_, err = m.broker.Change(context.Background(),
		func(image *metadata.Image) (_ []metadata.Command, err error) {
			_, r, err = metadata.Apply(image, c)
			return []metadata.Command{c}, err
		})
	return r, err
}

// change commits the command that plan returns for the latest image. No other change can come
// between the plan and the commit. On a single node, it calls onCommit, if not nil, before it
// publishes the new image.
func (m *Manager) change(
	validateOnly bool, plan func(*metadata.Image) (metadata.Command,
		error), onCommit func(metadata.Result),
) error {
	if m.broker != nil {
		return m.changeCluster(context.Background(), validateOnly,
			func(image *metadata.Image) ([]metadata.Command, error) {
				c, err := plan(image)
				return []metadata.Command{c}, err
			})
	}
	m.admin.Lock()
	defer m.admin.Unlock()
	c, err := plan(m.store.Image())
	if err != nil || validateOnly {
		return err
	}
	r, err := m.propose(c)
	if err != nil {
		return err
	}
	if onCommit != nil {
		onCommit(r)
	}
	m.image.Store(m.store.Image())
	return nil
}

// propose makes a metadata command durable. A write or fsync error is fatal, as for any log.
func (m *Manager) propose(c metadata.Command) (metadata.Result, error) {
	results, err := m.proposeAll([]metadata.Command{c})
	if err != nil {
		return metadata.Result{}, err
	}
	return results[0], results[0].Rejected
}

// proposeAll makes several commands durable together. After ErrStorage, none of them is on disk. It
// rejects commands once Close has begun, because partitions opened after that would never be
// closed.
func (m *Manager) proposeAll(commands []metadata.Command) ([]metadata.Result, error) {
	if m.isClosed() {
		return nil, fmt.Errorf("%w: the server is shutting down", metadata.ErrClosed)
	}
	results, err := m.store.ProposeAll(commands)
	switch {
	case err == nil:
		m.noteMetadata()
	case errors.Is(err, metadata.ErrClosed):
		m.fail(err)
	case log.IsTransient(err):
		err = fmt.Errorf("%w: %w", partition.ErrStorage, err)
	}
	return results, err
}

func (m *Manager) isClosed() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.mu.closed
}

// fail handles every fatal write or fsync error. It tells the Manager's owner, once, to exit. A
// failed log rejects all appends, so no further write to it is acknowledged.
func (m *Manager) fail(err error) {
	m.failOnce.Do(func() {
		if errors.Is(err, cluster.ErrRefused) { // The broker may have been removed as planned.
			m.o.Logger.Warn("this broker stops because the cluster no longer accepts it", zap.Error(err))
		} else {
			m.o.Logger.Error("data directory failed; no further writes are acknowledged", zap.Error(err))
		}
		m.o.OnFailure(err)
	})
}
