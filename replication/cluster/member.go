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
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// Member is a node's part in a replica group, and that group's Host.
type Member struct {
	runner
	self metadata.Member
	// renewal is its life if that is not its broker's, and else 0. Its folders are named by it.
	renewal metadata.Life

	role struct { // held while the partitions' roles change, and while one comes or goes
		lockorder.Mutex[lockorder.MemberRole]
		leads bool
		epoch batch.LeaderEpoch
	}

	mu struct {
		lockorder.RWMutex[lockorder.Leaf]
		// partitions has nil for one that is not open. Those below known that it lacks are deleted.
		partitions map[group.PartitionID]*partition.Partition
		known      group.PartitionID
		damaged    map[group.PartitionID]unopened // those of them that cannot be
	}
}

// unopened is a partition that damage keeps from being opened.
type unopened struct {
	dir string
	why error
}

// NewMember returns one without partitions, whose group is not open.
func NewMember(node *partition.Node) *Member {
	b := &Member{}
	b.node, b.host = node, b
	b.mu.partitions = map[group.PartitionID]*partition.Partition{}
	b.mu.damaged = map[group.PartitionID]unopened{}
	return b
}

// Open opens the group over the partitions that were added.
func (b *Member) Open(disk Disk, name string, limits Limits, o group.Options) error {
	b.mu.RLock()
	var damage error
	if ids := slices.Collect(maps.Keys(b.mu.damaged)); len(ids) > 0 {
		damage = b.mu.damaged[slices.Min(ids)].why
	}
	b.mu.RUnlock()
	if damage != nil {
		o.AdoptsAt = 0
	}
	err := b.open(disk, name, limits, o)
	if damage != nil {
		b.healing.wasDamagedAtOpen.Store(true)
		b.Report(damage)
	}
	return err
}

// Renewal returns the life by which the member's folders are named, or 0.
func (b *Member) Renewal() metadata.Life { return b.renewal }

// Add takes a partition that was opened. One that is made while the others lead does so, too.
func (b *Member) Add(p *partition.Partition) {
	b.role.Lock()
	defer b.role.Unlock()
	b.mu.Lock()
	b.mu.partitions[group.PartitionID(p.Number())] = p
	b.mu.Unlock()
	if !b.role.leads {
		return
	}
	if err := p.Prepare(b.role.epoch); err != nil {
		p.JobFailed("taking the lead", err)
		return
	}
	p.Lead()
}

// Lack notes a partition that could not be opened, so that another member leads. damage is nil if
// that may pass.
func (b *Member) Lack(number metadata.PartitionNumber, dir string, damage error) {
	b.mu.Lock()
	if b.mu.partitions[group.PartitionID(number)] = nil; damage != nil {
		b.mu.damaged[group.PartitionID(number)] = unopened{dir, damage}
	}
	b.mu.Unlock()
	b.Report(cmp.Or(damage, log.ErrNoSpace))
}

// Delete takes away the partitions of a topic that a command has deleted. The group uses them no
// more when it returns.
func (b *Member) Delete(partitions []metadata.PartitionMeta) {
	b.owner.Lock()
	defer b.owner.Unlock()
	defer b.Flushed() // A round may wait for them.
	b.mu.Lock()
	defer b.mu.Unlock()
	for i := range partitions {
		delete(b.mu.partitions, group.PartitionID(partitions[i].Number))
		delete(b.mu.damaged, group.PartitionID(partitions[i].Number))
	}
}

// know says that all partitions below a number were added, lacked or deleted.
func (b *Member) know(next metadata.PartitionNumber) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.known = group.PartitionID(next)
}

// IsDeleted implements group.Host.
func (b *Member) IsDeleted(id group.PartitionID) bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	_, has := b.mu.partitions[id]
	return !has && (id < b.mu.known || mutant.On(mutant.UnknownIsDeleted))
}

// IsOffline implements group.Host.
func (b *Member) IsOffline(id group.PartitionID) bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	p := b.mu.partitions[id]
	return b.mu.damaged[id].why != nil || p != nil && p.IsClosed()
}

// awaitsPartition says that a partition could not be opened for a reason that may pass. A group
// that was opened now would take it for lost.
func (b *Member) awaitsPartition() bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	for id, p := range b.mu.partitions {
		if p == nil && b.mu.damaged[id].why == nil {
			return !mutant.On(mutant.UnreadableIsMissing)
		}
	}
	return false
}

// hasUnreadable says that a partition is offline because reads of its files kept failing.
func (b *Member) hasUnreadable() bool {
	b.mu.RLock()
	defer b.mu.RUnlock()
	for _, p := range b.mu.damaged {
		if errors.Is(p.why, log.ErrUnreadable) {
			return true
		}
	}
	return false
}

// unopenedPartitions returns the partitions that damage keeps from being opened.
func (b *Member) unopenedPartitions() map[group.PartitionID]unopened {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return maps.Clone(b.mu.damaged)
}

// Partitions implements group.Host.
func (b *Member) Partitions() []group.PartitionID {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(b.mu.partitions)),
		func(id group.PartitionID) bool { return b.mu.partitions[id] == nil })
}

func (b *Member) partition(id group.PartitionID) *partition.Partition {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.mu.partitions[id]
}

// Replica implements group.Host.
func (b *Member) Replica(id group.PartitionID) group.Replica {
	if p := b.partition(id); p != nil {
		return p.Replica()
	}
	return nil
}

// all returns the partitions that are in service, by number.
func (b *Member) all() (all []*partition.Partition) {
	for _, id := range b.Partitions() {
		if p := b.partition(id); p != nil && !p.IsClosed() {
			all = append(all, p)
		}
	}
	return all
}

// each calls fn for partitions, up to an error.
func each(all []*partition.Partition, fn func(p *partition.Partition) error) error {
	for _, p := range all {
		if err := fn(p); err != nil {
			return err
		}
	}
	return nil
}

// Lead implements group.Host. None takes a batch before all can answer for their names, and none
// delivers before all have heard what ended in them.
func (b *Member) Lead(epoch batch.LeaderEpoch) error {
	b.role.Lock()
	defer b.role.Unlock()
	b.role.leads, b.role.epoch = true, epoch
	all := b.all()
	if err := each(all, func(p *partition.Partition) error { return p.Prepare(epoch) }); err != nil {
		return err
	}
	// Made now, their schedules wait for Deliver; one that a producer makes would not.
	unpaused := slices.DeleteFunc(unpausedNewcomers(all), func(p *partition.Partition) bool {
		return p.FailsToPause(p.MakeSchedule())
	})
	for _, p := range all {
		p.Lead()
	}
	for _, p := range unpaused {
		p.FailsToPause(p.BeginPause())
	}
	if err := each(all, (*partition.Partition).Retell); err != nil {
		return err
	}
	for _, p := range all {
		p.Deliver()
	}
	return nil
}

// unpausedNewcomers returns the partitions of paused topics that never staged anything: they came
// later, and the leader before has not come to pause them.
func unpausedNewcomers(all []*partition.Partition) []*partition.Partition {
	paused := map[string]bool{}
	for _, p := range all {
		if p.IsPaused() {
			paused[p.Topic()] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(all), func(p *partition.Partition) bool {
		return !paused[p.Topic()] || !p.IsNewcomer()
	})
}

// Resign implements group.Host.
func (b *Member) Resign() {
	b.role.Lock()
	defer b.role.Unlock()
	b.role.leads = false
	for _, id := range b.Partitions() {
		if p := b.partition(id); p != nil { // Who holds one that is offline must hear of it, too.
			p.Resign()
		}
	}
}

// Follow implements group.Host.
func (b *Member) Follow() error { return each(b.all(), (*partition.Partition).Follow) }
