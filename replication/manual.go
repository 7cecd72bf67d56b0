package replication

import (
	"context"
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/replication/upkeep"
	"github.com/chronosdb/chronosdb/timer/index"
)

// stepsMax bounds RunUntilIdle: a schedule that never becomes idle is a bug, not a long test.
const stepsMax = 50_000

// CommitOnce runs one group commit. On a broker it calls Broker.Await instead. It requires
// Options.Manual.
func (m *Manager) CommitOnce() error {
	if m.broker != nil {
		return m.broker.Await()
	}
	_, err := m.committer.CommitOnce()
	return err
}

// DeliverOnce runs one step of every schedule, propagates cancellations and replacements, and
// reports whether any of that did work. It also runs any scrub work that is due. It requires
// Options.Manual.
func (m *Manager) DeliverOnce() (worked bool, err error) {
	m.clocks.reconcileIfWoken()
	m.scrubber.Step()
	for _, p := range m.partitions() {
		s := p.Schedule()
		if s == nil {
			continue
		}
		step := s.Step
		if m.o.ScheduleLimits.BusySteps > 0 {
			step = s.StepUnlessResting
		}
		w, err := step()
		if err != nil {
			return worked, err
		}
		worked = worked || w
	}
	for _, w := range [...]*upkeep.Worker{m.propagator, m.forwarder, m.holdChecker} {
		worked = w.HasRequests() && w.ServeRequests() || worked
	}
	return worked, nil
}

// RunUntilIdle commits and delivers until no work is left at the current time. It requires
// Options.Manual.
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

// Retain enforces retention once in all partitions, including the settlements that it needs. It
// requires Options.Manual.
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

// UploadOnce runs one round of uploads and local retention in each tiered partition, and reports
// whether any has committed. It requires Options.Manual.
func (m *Manager) UploadOnce() (worked bool, err error) {
	for _, p := range m.remotePartitions() {
		hasCommitted, uploadErr := p.Upload(context.Background())
		worked, err = worked || hasCommitted, errors.Join(err, uploadErr)
	}
	return worked, err
}

// CollectRemote scrubs and collects the objects of each tiered partition, and purges those of
// deleted topics. It requires Options.Manual.
func (m *Manager) CollectRemote() (err error) {
	for _, p := range m.remotePartitions() {
		err = errors.Join(err, p.Collect(context.Background()))
	}
	return errors.Join(err, m.remote.Purge(context.Background()))
}

// CollectShared removes the unused shared files, and unshares one batch of those that are due. It
// returns how many bytes it has copied, even with an error. It requires Options.Manual.
func (m *Manager) CollectShared() (copied int64, err error) {
	before := m.committer.Stats().UnsharedBytes
	_, err = m.committer.CollectOnce()
	return m.committer.Stats().UnsharedBytes - before, err
}

// CompactAll compacts every eligible partition. It requires Options.Manual.
func (m *Manager) CompactAll() { m.cleaner.CompactAll() }

// CleanStaging cleans each staging log that has enough finished records, and erases deleted
// records where that is due. It requires Options.Manual.
func (m *Manager) CleanStaging() {
	m.cleaner.CheckDisk()
	m.cleaner.CleanStaging()
	m.cleaner.EraseDeleted()
}

// SweepIDs removes expired message IDs in each partition whose sweep is due. It requires
// Options.Manual.
func (m *Manager) SweepIDs() { m.cleaner.SweepIDs() }

// CheckpointAll advances the recovery points of every partition. It requires Options.Manual.
func (m *Manager) CheckpointAll() error {
	for _, p := range m.partitions() {
		if err := p.Checkpoint(nil); err != nil {
			return err
		}
	}
	return m.keeper.FlushIndex()
}

// FlushIndex makes the schedule index durable. It requires Options.Manual; otherwise the index is
// flushed in the background.
func (m *Manager) FlushIndex() error { return m.keeper.FlushIndex() }

// CheckIndex rebuilds every partition's schedule index from its two logs in the directory scratch,
// and compares it with the live index. It requires an idle Manager with Options.Manual, because the
// index must not change during the comparison.
func (m *Manager) CheckIndex(scratch string) (err error) {
	rebuilt, err := index.Open(m.o.FS, scratch, m.o.Logger)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, rebuilt.Close(), m.o.FS.RemoveAll(scratch)) }()
	for _, p := range m.partitions() {
		err := p.AwaitSchedule(context.Background()) // Until then, the index may lag behind the logs.
		if s := p.Schedule(); err == nil && s != nil && m.o.ScheduleLimits.BusySteps > 0 {
			err = errors.Join(s.CatchUp(), s.UpdateIndex(context.Background(), "")) // It may be resting.
		}
		if err == nil {
			err = p.CheckIndex(rebuilt)
		}
		if err != nil {
			return fmt.Errorf("index of partition %s: %w", p.Name(), err)
		}
	}
	return nil
}
