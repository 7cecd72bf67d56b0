package replication

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/replication/scrub"
	"github.com/chronosdb/chronosdb/timer/index"
)

// producerIDBlock is how many producer ids are taken from the metadata at a time, as in Kafka. Ids
// of a block that were not handed out before a crash are skipped; there are 2^63 of them.
const producerIDBlock = 1000

// Manager owns a data directory: its lock, its metadata, its partitions, the group commit over
// their logs and the schedule index under them.
type Manager struct {
	o         Options
	dir       *log.Dir
	reads     *scrub.ReadWatch // o.FS
	store     *metadata.Store
	index     *index.Pebble
	journal   *journal.Journal // nil in periodic mode
	buffers   *log.Buffers     // nil in periodic mode
	committer *log.Committer
	node      *partition.Node
	failOnce  sync.Once
	image     atomic.Pointer[metadata.Image] // what is open and may be shown
	guard     *clock.Guard                   // o.Clock from Open on
	clocks    *clockKeeper
	keeper    *housekeeper
	cleaner   *cleaner
	saver     *worker // of message ids, into the index
	teller    *worker // of names, to other partitions
	reopener  *reopener
	scrubber  *scrub.Scrubber
	broker    *cluster.Broker  // nil on a single node
	leaders   *pending.Cluster // likewise
	settled   bool             // the last life has closed every log; set by Open, then constant
	opened    bool             // Open has come to its end; likewise

	retentionGuard atomic.Pointer[RetentionGuard]

	// admin is held by whoever creates, deletes or changes topics: one change at a time, each of
	// them several fsyncs long. A cluster has an order of its own for them.
	admin lockorder.Mutex[lockorder.ManagerAdmin]

	mu struct { // short
		lockorder.RWMutex[lockorder.Manager]
		slots   map[metadata.TopicID][]slot
		retired retiredMetrics
		closed  bool
	}
	ids struct { // producer ids left of the block that was taken last
		lockorder.Mutex[lockorder.ProducerIDs]
		next, end batch.ProducerID
		failure   error        // of the last attempt to take a block
		failures  atomic.Int64 // read without the lock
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

// NextProducerID hands out an id that was never handed out before, in this life or an earlier one.
func (m *Manager) NextProducerID() (batch.ProducerID, error) {
	failures := m.ids.failures.Load()
	m.ids.Lock()
	defer m.ids.Unlock()
	if m.ids.next == m.ids.end {
		// Without a majority an attempt takes seconds. If each who has waited made its own, the queue
		// would grow for as long as clients come back.
		if m.broker != nil && m.ids.failures.Load() != failures {
			return 0, m.ids.failure
		}
		c := metadata.Command{TakeIDs: &metadata.TakeIDs{Count: producerIDBlock}}
		r, err := m.takeIDs(c)
		if err != nil {
			m.ids.failure = err
			m.ids.failures.Add(1)
			return 0, err
		}
		m.ids.next, m.ids.end = r.FirstID, r.LastIDPlus
	}
	id := m.ids.next
	m.ids.next++
	return id, nil
}

// takeIDs makes the command that takes a block of producer ids.
func (m *Manager) takeIDs(c metadata.Command) (r metadata.Result, err error) {
	if m.broker == nil {
		return m.propose(c)
	}
	_, err = m.broker.Change(context.Background(),
		func(image *metadata.Image) (_ []metadata.Command, err error) {
			_, r, err = metadata.Apply(image, c)
			return []metadata.Command{c}, err
		})
	return r, err
}

// change makes the one command that plan returns for the newest image, which nobody changes in
// between. On a single node, then brings it into force.
func (m *Manager) change(
	validateOnly bool, plan func(*metadata.Image) (metadata.Command,
		error), then func(metadata.Result),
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
	if then != nil {
		then(r)
	}
	m.image.Store(m.store.Image())
	return nil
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
		err = fmt.Errorf("%w: %w", partition.ErrStorage, err)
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
