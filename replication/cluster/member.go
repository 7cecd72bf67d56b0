package cluster

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// Member is the local member of a Raft group with topic partitions. It implements raftgroup.Host:
// it holds the local partitions and switches all of them between leader and follower together.
// Through the embedded runner it also implements partition.RaftGroup, which the partitions use to
// get their appends replicated.
type Member struct {
	runner
	id   metadata.ReplicaGroupID
	self metadata.Member
	rack string // of this broker
	view func() *topology.View
	// origin is set only on a successor: a first member of a Raft group that a regroup has created.
	origin metadata.Origin
	// rebuild is the incarnation of a member that was rebuilt on the same disk, and otherwise 0. It is
	// part of the member's directory names.
	rebuild metadata.DiskIncarnation

	role struct { // held while the partitions change role and while one is added
		lockorder.Mutex[lockorder.MemberRole]
		leads bool
		epoch batch.LeaderEpoch
	}

	mu struct {
		lockorder.RWMutex[lockorder.Leaf]
		// partitions has a nil value for a partition that is not open. An ID below nextID that is not in
		// the map has been deleted.
		partitions map[raftgroup.PartitionID]*partition.Partition
		nextID     raftgroup.PartitionID
		corrupt    map[raftgroup.PartitionID]unopened // partitions that are too corrupt to open
	}
}

// unopened is a partition that cannot be opened because of corruption.
type unopened struct {
	dir string
	err error
}

// NewMember returns a member that has no partitions and is not open yet.
func NewMember(node *partition.Node) *Member {
	m := &Member{}
	m.node, m.host = node, m
	m.mu.partitions = map[raftgroup.PartitionID]*partition.Partition{}
	m.mu.corrupt = map[raftgroup.PartitionID]unopened{}
	return m
}

// Open opens the Raft group. The existing partitions must have been added before.
func (m *Member) Open(disk Disk, name string, limits Limits, o raftgroup.Options) error {
	m.mu.RLock()
	var corruption error
	if ids := slices.Collect(maps.Keys(m.mu.corrupt)); len(ids) > 0 {
		corruption = m.mu.corrupt[slices.Min(ids)].err
	}
	m.mu.RUnlock()
	if corruption != nil {
		o.AdoptsAt = 0
	}
	o.HoldsMarks = func() bool { return m.node.CommitHold.Defers(m) }
	if !m.node.Manual {
		o.Transport = newCommitDelayer(o.Transport, commitDelay(m.rack), clock.Real(), &m.owner)
		o.CombinesMarks = true
	}
	err := m.open(disk, name, limits, o)
	if corruption != nil {
		m.repair.wasCorruptAtOpen.Store(true)
		m.Report(corruption)
	}
	if err == nil && m.IsSuccessor() {
		m.claimPartitions()
	}
	return err
}

// ResumeCommits implements partition.Resumer.
func (m *Member) ResumeCommits() { m.Flushed() }

// ProducerDelay implements partition.RaftGroup.
func (m *Member) ProducerDelay(topic string) time.Duration {
	return m.view().ProducerDelay(m.id, topic)
}

// RebuildIncarnation returns the incarnation in the directory names of a rebuilt member, or 0.
func (m *Member) RebuildIncarnation() metadata.DiskIncarnation { return m.rebuild }

// Add adds an open partition, and makes it a leader if the member leads.
func (m *Member) Add(p *partition.Partition) {
	m.role.Lock()
	defer m.role.Unlock()
	m.mu.Lock()
	m.mu.partitions[raftgroup.PartitionID(p.Number())] = p
	m.mu.Unlock()
	if !m.role.leads {
		return
	}
	if err := p.Prepare(m.role.epoch); err != nil {
		p.JobFailed("becoming the leader", err)
		return
	}
	p.Lead()
}

// AddUnopened records a partition that failed to open, so that another member leads. corruption is
// nil if the failure may be transient.
func (m *Member) AddUnopened(number metadata.PartitionNumber, dir string, corruption error) {
	m.mu.Lock()
	m.mu.partitions[raftgroup.PartitionID(number)] = nil
	if corruption != nil {
		m.mu.corrupt[raftgroup.PartitionID(number)] = unopened{dir, corruption}
	}
	m.mu.Unlock()
	m.Report(cmp.Or(corruption, log.ErrNoSpace))
}

// Delete removes the partitions of a deleted topic. Once it returns, the Raft group no longer uses
// them.
func (m *Member) Delete(partitions []metadata.PartitionMeta) {
	m.owner.Lock()
	defer m.owner.Unlock()
	defer m.Flushed() // Wake a write that waits for these partitions to sync.
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range partitions {
		delete(m.mu.partitions, raftgroup.PartitionID(partitions[i].Number))
		delete(m.mu.corrupt, raftgroup.PartitionID(partitions[i].Number))
	}
}

// setNextID records that every partition of this Raft group below next has been added or deleted.
func (m *Member) setNextID(next metadata.PartitionNumber) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.nextID = raftgroup.PartitionID(next)
}

// IsDeleted implements raftgroup.Host.
func (m *Member) IsDeleted(id raftgroup.PartitionID) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	_, has := m.mu.partitions[id]
	return !has && id < m.mu.nextID
}

// IsOffline implements raftgroup.Host.
func (m *Member) IsOffline(id raftgroup.PartitionID) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	p := m.mu.partitions[id]
	return m.mu.corrupt[id].err != nil || p != nil && p.IsClosed()
}

// unopened returns the partitions that have failed to open because of their files, in any order.
func (m *Member) unopened() (ids []raftgroup.PartitionID) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for id, c := range m.mu.corrupt {
		if c.err != nil && m.mu.partitions[id] == nil {
			ids = append(ids, id)
		}
	}
	return ids
}

// awaitsPartition reports whether a partition failed to open with a transient error. Opening the
// Raft group now would treat that partition's data as lost.
func (m *Member) awaitsPartition() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for id, p := range m.mu.partitions {
		if p == nil && m.mu.corrupt[id].err == nil {
			return true
		}
	}
	return false
}

// hasUnreadable reports whether a partition is offline because of persistent read errors.
func (m *Member) hasUnreadable() bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, p := range m.mu.corrupt {
		if errors.Is(p.err, log.ErrUnreadable) {
			return true
		}
	}
	return false
}

// unopenedPartitions returns the partitions that cannot be opened because of corruption.
func (m *Member) unopenedPartitions() map[raftgroup.PartitionID]unopened {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return maps.Clone(m.mu.corrupt)
}

// Partitions implements raftgroup.Host.
func (m *Member) Partitions() []raftgroup.PartitionID {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(m.mu.partitions)),
		func(id raftgroup.PartitionID) bool { return m.mu.partitions[id] == nil })
}

func (m *Member) partition(id raftgroup.PartitionID) *partition.Partition {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.mu.partitions[id]
}

// Replica implements raftgroup.Host.
func (m *Member) Replica(id raftgroup.PartitionID) raftgroup.Replica {
	if p := m.partition(id); p != nil {
		return p.Replica()
	}
	return nil
}

// all returns the online partitions in order of ID.
func (m *Member) all() (all []*partition.Partition) {
	for _, id := range m.Partitions() {
		if p := m.partition(id); p != nil && !p.IsClosed() {
			all = append(all, p)
		}
	}
	return all
}

// each calls fn for each partition and stops at the first error.
func each(all []*partition.Partition, fn func(p *partition.Partition) error) error {
	for _, p := range all {
		if err := fn(p); err != nil {
			return err
		}
	}
	return nil
}

// Lead implements raftgroup.Host. It works in phases because schedule IDs and message IDs are
// unique across a topic. No partition accepts a batch until all can serve ID lookups, and none
// delivers scheduled records until cancellations have been propagated among them.
func (m *Member) Lead(epoch batch.LeaderEpoch) error {
	m.role.Lock()
	defer m.role.Unlock()
	m.role.leads, m.role.epoch = true, epoch
	all := m.all()
	if err := each(all, func(p *partition.Partition) error { return p.Prepare(epoch) }); err != nil {
		return err
	}
	// A schedule is the part of a partition that delivers scheduled records. Create these schedules
	// now, so that they wait for StartDelivery. A schedule created by a produce request would start
	// delivering before it is paused.
	unpaused := slices.DeleteFunc(partitionsToPause(all), func(p *partition.Partition) bool {
		return p.WarnIfPauseFailed(p.EnsureSchedule())
	})
	for _, p := range all {
		p.Lead()
	}
	for _, p := range unpaused {
		p.WarnIfPauseFailed(p.BeginPause())
	}
	if err := each(all, (*partition.Partition).ResumePropagation); err != nil {
		return err
	}
	for _, p := range all {
		p.StartDelivery()
	}
	return nil
}

// partitionsToPause returns the partitions of paused topics whose staging log, the log of scheduled
// records and pause commands, is empty. They were added after the pause, and the previous leader
// did not get to pause them.
func partitionsToPause(all []*partition.Partition) []*partition.Partition {
	paused := map[string]bool{}
	for _, p := range all {
		if p.IsPaused() {
			paused[p.Topic()] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(p *partition.Partition) bool {
		return !paused[p.Topic()] || !p.IsStagingEmpty()
	})
}

// Resign implements raftgroup.Host.
func (m *Member) Resign() {
	m.role.Lock()
	defer m.role.Unlock()
	m.role.leads = false
	for _, id := range m.Partitions() {
		if p := m.partition(id); p != nil { // Include offline partitions, which may still be in use.
			p.Resign()
		}
	}
}

// Follow implements raftgroup.Host.
func (m *Member) Follow() error { return each(m.all(), (*partition.Partition).Follow) }
