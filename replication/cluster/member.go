package cluster

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/log/mutant"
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
	self metadata.Member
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
	b := &Member{}
	b.node, b.host = node, b
	b.mu.partitions = map[raftgroup.PartitionID]*partition.Partition{}
	b.mu.corrupt = map[raftgroup.PartitionID]unopened{}
	return b
}

// Open opens the Raft group. The existing partitions must have been added before.
func (b *Member) Open(disk Disk, name string, limits Limits, o raftgroup.Options) error {
	b.mu.RLock()
	var corruption error
	if ids := slices.Collect(maps.Keys(b.mu.corrupt)); len(ids) > 0 {
		corruption = b.mu.corrupt[slices.Min(ids)].err
	}
	b.mu.RUnlock()
	if corruption != nil {
		o.AdoptsAt = 0
	}
	err := b.open(disk, name, limits, o)
	if corruption != nil {
		b.repair.wasCorruptAtOpen.Store(true)
		b.Report(corruption)
	}
	return err
}

// RebuildIncarnation returns the incarnation in the directory names of a rebuilt member, or 0.
func (b *Member) RebuildIncarnation() metadata.DiskIncarnation { return b.rebuild }

// Add adds an open partition, and makes it a leader if the member leads.
func (b *Member) Add(p *partition.Partition) {
	b.role.Lock()
	defer b.role.Unlock()
	b.mu.Lock()
	b.mu.partitions[raftgroup.PartitionID(p.Number())] = p
	b.mu.Unlock()
	if !b.role.leads {
		return
	}
	if err := p.Prepare(b.role.epoch); err != nil {
		p.JobFailed("becoming the leader", err)
		return
	}
	p.Lead()
}

// AddUnopened records a partition that failed to open, so that another member leads. corruption is
// nil if the failure may be transient.
func (b *Member) AddUnopened(number metadata.PartitionNumber, dir string, corruption error) {
	b.mu.Lock()
	if b.mu.partitions[raftgroup.PartitionID(number)] = nil; corruption != nil {
		b.mu.corrupt[raftgroup.PartitionID(number)] = unopened{dir, corruption}
	}
	b.mu.Unlock()
	b.Report(cmp.Or(corruption, log.ErrNoSpace))
}

// Delete removes the partitions of a deleted topic. Once it returns, the Raft group no longer uses
// them.
func (b *Member) Delete(partitions []metadata.PartitionMeta) {
	b.owner.Lock()
	defer b.owner.Unlock()
	defer b.Flushed() // Wake a write that waits for these partitions to sync.
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range partitions {
		delete(b.mu.partitions, raftgroup.PartitionID(partitions[i].Number))
		delete(b.mu.corrupt, raftgroup.PartitionID(partitions[i].Number))
	}
}

// setNextID records that every partition of this Raft group below next has been added or deleted.
func (b *Member) setNextID(next metadata.PartitionNumber) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.nextID = raftgroup.PartitionID(next)
}

// IsDeleted implements raftgroup.Host.
func (b *Member) IsDeleted(id raftgroup.PartitionID) bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	_, has := b.mu.partitions[id]
	return !has && (id < b.mu.nextID || mutant.On(mutant.UnknownIsDeleted))
}

// IsOffline implements raftgroup.Host.
func (b *Member) IsOffline(id raftgroup.PartitionID) bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	p := b.mu.partitions[id]
	return b.mu.corrupt[id].err != nil || p != nil && p.IsClosed()
}

// awaitsPartition reports whether a partition failed to open with a transient error. Opening the
// Raft group now would treat that partition's data as lost.
func (b *Member) awaitsPartition() bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	for id, p := range b.mu.partitions {
		if p == nil && b.mu.corrupt[id].err == nil {
			return !mutant.On(mutant.UnreadableIsMissing)
		}
	}
	return false
}

// hasUnreadable reports whether a partition is offline because of persistent read errors.
func (b *Member) hasUnreadable() bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	for _, p := range b.mu.corrupt {
		if errors.Is(p.err, log.ErrUnreadable) {
			return true
		}
	}
	return false
}

// unopenedPartitions returns the partitions that cannot be opened because of corruption.
func (b *Member) unopenedPartitions() map[raftgroup.PartitionID]unopened {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return maps.Clone(b.mu.corrupt)
}

// Partitions implements raftgroup.Host.
func (b *Member) Partitions() []raftgroup.PartitionID {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.mu.partitions)),
		func(id raftgroup.PartitionID) bool { return b.mu.partitions[id] == nil })
}

func (b *Member) partition(id raftgroup.PartitionID) *partition.Partition {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.mu.partitions[id]
}

// Replica implements raftgroup.Host.
func (b *Member) Replica(id raftgroup.PartitionID) raftgroup.Replica {
	if p := b.partition(id); p != nil {
		return p.Replica()
	}
	return nil
}

// all returns the online partitions in order of ID.
func (b *Member) all() (all []*partition.Partition) {
	for _, id := range b.Partitions() {
		if p := b.partition(id); p != nil && !p.IsClosed() {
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

// Lead implements raftgroup.Host. It works in phases because record IDs are unique across a topic.
// No partition accepts a batch until all can serve ID lookups, and none delivers scheduled records
// until cancellations have been propagated among them.
func (b *Member) Lead(epoch batch.LeaderEpoch) error {
	b.role.Lock()
	defer b.role.Unlock()
	b.role.leads, b.role.epoch = true, epoch
	all := b.all()
	if err := each(all, func(p *partition.Partition) error { return p.Prepare(epoch) }); err != nil {
		return err
	}
	// Create these schedules now, so that they wait for StartDelivery. A schedule created by a produce
	// request would start delivering before it is paused.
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

// partitionsToPause returns the partitions of paused topics that have an empty staging log. They
// were added after the pause, and the previous leader did not get to pause them.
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
func (b *Member) Resign() {
	b.role.Lock()
	defer b.role.Unlock()
	b.role.leads = false
	for _, id := range b.Partitions() {
		if p := b.partition(id); p != nil { // Include offline partitions, which may still be in use.
			p.Resign()
		}
	}
}

// Follow implements raftgroup.Host.
func (b *Member) Follow() error { return each(b.all(), (*partition.Partition).Follow) }
