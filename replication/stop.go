package replication

import (
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/chronosdb/chronosdb/log/batch"
)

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
	if m.scrubber != nil {
		m.scrubber.Stop()
	}
	// Groups before the jobs: those may wait for a commit.
	if m.broker != nil {
		errs = append(errs, m.broker.Close())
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
	if m.dir != nil { // Else the lock is another manager's.
		errs = append(errs, m.dir.Close())
	}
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
