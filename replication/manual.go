package replication

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/timer/index"
)

// stepsMax bounds RunUntilIdle: a schedule that never becomes idle is a bug, not a long test.
const stepsMax = 50_000

// CommitOnce runs one group commit; on a broker, what its Await does. Only for a Manual
// manager.
func (m *Manager) CommitOnce() error {
	if m.broker != nil {
		return m.broker.Await()
	}
	_, err := m.committer.CommitOnce()
	return err
}

// DeliverOnce runs one step of every schedule, tells partitions of names that others have taken,
// and reports whether any did something. It also lets the scrub do what is due by the clock. Only
// for a Manual manager.
func (m *Manager) DeliverOnce() (worked bool, err error) {
	m.clocks.tendIfWoken()
	m.scrubber.Step()
	for _, p := range m.partitions() {
		s := p.Schedule()
		if s == nil {
			continue
		}
		w, err := s.Step()
		if err != nil {
			return worked, err
		}
		worked = worked || w
	}
	if m.teller.isWanted() && m.teller.serveWanted() {
		worked = true
	}
	return worked, nil
}

// RunUntilIdle commits and delivers until there is nothing left to do at the clock's present time.
// Only for a Manual manager.
func (m *Manager) RunUntilIdle() error {
	for range stepsMax {
		if err := m.CommitOnce(); err != nil {
			return err
		}
		worked, err := m.DeliverOnce()
		if err != nil {
			return err
		}
		if !worked {
			return m.CommitOnce()
		}
	}
	return nil
}

// Retain runs retention once over all partitions, with their settlements. Only for a Manual
// manager.
func (m *Manager) Retain() error {
	m.clocks.saveOrWarn()
	limits := m.retentionLimits()
	for _, p := range m.partitions() {
		if err := p.EnforceRetention(limits[p], nil); err != nil {
			return err
		}
	}
	return nil
}

// CompactAll compacts every partition that is due. Only for a Manual manager.
func (m *Manager) CompactAll() { m.cleaner.cleanAll() }

// CleanStaging frees every staging log of which too much is settled. Only for a Manual manager.
func (m *Manager) CleanStaging() { m.cleaner.cleanStaging() }

// SweepIDs forgets message ids that do not count any more, where it is time. Only for a Manual
// manager.
func (m *Manager) SweepIDs() { m.cleaner.sweepIDs() }

// CheckpointAll moves every partition's recovery points. Only for a Manual manager.
func (m *Manager) CheckpointAll() error {
	for _, p := range m.partitions() {
		if err := p.Checkpoint(nil); err != nil {
			return err
		}
	}
	return m.flushIndex()
}

// FlushIndex makes the schedule index durable as it is. Only for a Manual manager: otherwise the
// index does so by itself.
func (m *Manager) FlushIndex() error { return m.flushIndex() }

// CheckIndex rebuilds every partition's schedule index from its two logs, in a scratch folder, and
// compares it with the one that was kept step by step. The manager must be idle. Only for a Manual
// manager: an index that is being changed cannot be compared.
func (m *Manager) CheckIndex(scratch string) (err error) {
	rebuilt, err := index.Open(m.o.FS, scratch, m.o.Logger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rebuilt.Close(), m.o.FS.RemoveAll(scratch)) }()
	for _, p := range m.partitions() {
		if err := p.CheckIndex(rebuilt); err != nil {
			return fmt.Errorf("index of partition %s: %w", p.Name(), err)
		}
	}
	return nil
}
