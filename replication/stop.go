package replication

import (
	"errors"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
)

// Close stops deliveries, flushes and checkpoints every partition, and releases the directory.
func (m *Manager) Close() error {
	if m.beginClose() {
		m.checkDir() // The checkpoints must not go into a directory that has replaced this one.
		return m.closeComponents()
	}
	return nil
}

// beginClose waits for a metadata change in progress, and prevents further changes. It returns
// false if Close has already been called.
func (m *Manager) beginClose() bool {
	m.admin.Lock()
	defer m.admin.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	was := m.mu.closed
	m.mu.closed = true
	return !was
}

// closeComponents closes the components that open has created, in reverse order.
func (m *Manager) closeComponents() error {
	var errs []error
	if m.index != nil {
		m.index.Interrupt() // This comes first: on a full disk, the jobs may be blocked on the index.
	}
	if m.cuts != nil {
		m.cuts.Close()
	}
	if m.scrubber != nil {
		m.scrubber.Stop()
	}
	// Close the Raft groups before the jobs, because a job may be waiting for a commit.
	if m.broker != nil {
		errs = append(errs, m.broker.Close())
	}
	if m.remote != nil {
		m.remote.Close()
	}
	if m.incoming != nil {
		m.incoming.Close()
	}
	m.stopJobs()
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
	if m.opened {
		m.saveInventory()
	}
	if m.hasPassedChecks {
		m.clocks.saveOrWarn()
	}
	if m.opened && errors.Join(errs...) == nil && !m.hasOffline() {
		m.writeCleanStop(end)
	}
	if m.diskKeeper != nil {
		m.diskKeeper.tasks.Stop()
	}
	errs = append(errs, m.reserve.Close())
	if m.dir != nil { // nil in checkpointAsSingleNode, whose caller holds the lock
		errs = append(errs, m.dir.Close())
	}
	return errors.Join(errs...)
}

// stopJobs stops the background jobs that open has created. The caller must interrupt the index
// first, because a job may be waiting in it for disk space.
func (m *Manager) stopJobs() {
	if m.reopener != nil {
		m.reopener.tasks.Stop()
	}
	if m.cleaner != nil {
		m.cleaner.Stop()
	}
	if m.eraser != nil {
		m.eraser.tasks.Stop()
	}
	if m.clocks != nil {
		m.clocks.tasks.Stop()
	}
	if m.keeper != nil { // newJobs creates these together.
		m.keeper.Stop()
		m.saver.Stop()
		m.holdChecker.Stop()
		m.propagator.Stop()
		m.forwarder.Stop()
	}
	if m.node != nil {
		m.node.Jobs.Stop()
	}
}

// closeParallelMax bounds how many partitions are closed concurrently. Each close needs a few
// syncs, and concurrent syncs cost a file system little more than one.
const closeParallelMax = 64

// closePartitions closes every partition that was opened. It ignores the errors of offline
// partitions, whose failure has already been reported.
func (m *Manager) closePartitions() error {
	m.mu.RLock()
	var all []slot
	for _, slots := range m.mu.slots {
		all = append(all, slots...)
	}
	m.mu.RUnlock()
	return errors.Join(m.eachSlot(all, func(s slot) error {
		if err := s.partition.Close(); s.offline == nil {
			return err
		}
		return nil
	})...)
}

// eachSlot calls fn, several at a time, for the slots that have a partition, and returns its
// errors.
func (m *Manager) eachSlot(all []slot, fn func(s slot) error) []error {
	errs := make([]error, len(all))
	m.inParallel(len(all), closeParallelMax, func(i int) {
		if all[i].partition != nil {
			errs[i] = fn(all[i])
		}
	})
	return errs
}

// inParallel is task.Each, with one goroutine in manual mode.
func (m *Manager) inParallel(n, limit int, do func(i int)) {
	if m.o.Manual {
		limit = 1
	}
	task.Each(n, limit, do)
}
