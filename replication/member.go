package replication

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// memberTick is the group's unit of time: an election begins after one to two seconds.
const memberTick = 100 * time.Millisecond

// MemberOptions make a node a member of a group. Its metadata is still its own: every member must
// be given the same topics in the same order, so that their partitions have the same numbers.
type MemberOptions struct {
	// These are the fields of group.Options of the same names.
	ID           group.MemberID
	First        []group.MemberID
	Transport    group.Transport
	BacklogBytes int64
	MarkBytes    int
	MessageBytes int
	ReserveBytes int

	// Await is for a Manual node that has to wait for a commit: it lets the members advance, and their
	// messages arrive, for as long as it likes.
	Await func() error
}

// member is the node's part in its group, and that group's Host. One goroutine, owned by Manager.
// The methods that Manager calls do nothing on a nil member.
type member struct {
	*group.Group // nil until open
	m            *Manager
	quit         chan struct{}
	done         sync.WaitGroup

	role struct { // held while the partitions' roles change, and while one comes
		lockorder.Mutex[lockorder.MemberRole]
		leads bool
		epoch batch.LeaderEpoch
	}
	mu struct {
		lockorder.RWMutex[lockorder.Leaf]
		partitions map[group.PartitionID]*partition.Partition
	}
}

func newMember(m *Manager) *member {
	b := &member{m: m, quit: make(chan struct{})}
	b.mu.partitions = map[group.PartitionID]*partition.Partition{}
	return b
}

// Group returns the node's part in its group, for messages, orders and its status; nil on a single
// node. Advance and Close are the manager's.
func (m *Manager) Group() *group.Group {
	if m.member == nil {
		return nil
	}
	return m.member.Group
}

// checkMembership refuses to serve a member's data directory alone: the ends of its logs may not be
// committed, and the others may have gone on.
func (m *Manager) checkMembership() error {
	if m.o.Member != nil {
		if m.o.FsyncMode == log.Periodic {
			return errors.New("a member of a group must sync what it acknowledges; use another fsync mode" +
				" than periodic")
		}
		return nil
	}
	dir := m.o.FS.PathJoin(m.o.DataDir, datadir.Group)
	_, err := m.o.FS.Stat(dir)
	if err == nil {
		return fmt.Errorf("%w: %s is that of a member of a group; start it as that member", ErrOtherNode,
			m.o.DataDir)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("look for %s: %w", dir, err)
	}
	return nil
}

// open opens the group over the partitions, which are open.
func (b *member) open() error {
	if b == nil {
		return nil
	}
	m, o := b.m, b.m.o.Member
	damage, err := m.damage()
	if err != nil {
		return err
	}
	b.Group, err = group.Open(group.Options{
		ID: o.ID, First: o.First, Transport: o.Transport, Host: b, Committer: m.committer,
		Dir: m.o.FS.PathJoin(m.o.DataDir, datadir.Group),
		Log: log.Options{
			FS: m.o.FS, Clock: m.guard, Logger: m.o.Logger, Journal: m.journal, Buffers: m.buffers,
			Name: datadir.Group, Settled: m.settled,
		},
		Now: func() clock.UnixMs { return clock.ToMs(m.guard.Now()) }, Logger: m.o.Logger,
		BacklogBytes: o.BacklogBytes, MarkBytes: o.MarkBytes, MessageBytes: o.MessageBytes,
		ReserveBytes: o.ReserveBytes,
	})
	if err == nil && damage != nil {
		b.Report(damage)
	}
	return err
}

// damage returns why a partition of a member is offline for good. What else keeps one from being
// opened is an error: the group would take it for lost, and the member would have to be replaced.
func (m *Manager) damage() (damage, err error) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	for _, slots := range m.mu.slots {
		for _, s := range slots {
			if s.offline == nil {
				continue
			}
			is := func(target error) bool { return errors.Is(s.offline, target) }
			if !is(log.ErrCorrupt) && !is(log.ErrUnreadable) && !is(datadir.ErrDisagree) &&
				!is(fs.ErrNotExist) {
				return nil, s.offline
			}
			damage = fmt.Errorf("%w: %w", log.ErrCorrupt, s.offline)
		}
	}
	return damage, nil
}

func (b *member) start() {
	if b == nil || b.m.o.Manual {
		return
	}
	// Stopped and waited for by stop.
	b.done.Go(b.run)
}

func (b *member) run() {
	tick := b.m.o.Clock.NewTimer(memberTick)
	defer tick.Stop()
	for {
		select {
		case <-b.quit:
			return
		case <-tick.C():
			b.Tick()
			tick.Reset(memberTick)
		case <-b.Woken():
			if _, err := b.Advance(); err != nil {
				b.Resign()
				b.m.fail(fmt.Errorf("member of the group: %w", err))
				return
			}
		}
	}
}

// stop may be called only when the index waits for space no more.
func (b *member) stop() error {
	if b == nil || b.Group == nil {
		return nil
	}
	close(b.quit)
	b.done.Wait()
	return b.Close()
}

// Flushed implements partition.Group, also for partitions that are closed because the group could
// not be opened.
func (b *member) Flushed() {
	if b.Group != nil {
		b.Group.Flushed()
	}
}

// adopt takes a partition that was opened. One that is made while the others lead does so, too.
func (b *member) adopt(p *partition.Partition) {
	if b == nil {
		return
	}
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

// Partitions implements group.Host.
func (b *member) Partitions() []group.PartitionID {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return slices.Sorted(maps.Keys(b.mu.partitions))
}

func (b *member) partition(id group.PartitionID) *partition.Partition {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.mu.partitions[id]
}

// Replica implements group.Host.
func (b *member) Replica(id group.PartitionID) group.Replica {
	if p := b.partition(id); p != nil {
		return p.Replica()
	}
	return nil
}

// each calls fn for all partitions, up to an error.
func (b *member) each(fn func(p *partition.Partition) error) error {
	for _, id := range b.Partitions() {
		if err := fn(b.partition(id)); err != nil {
			return err
		}
	}
	return nil
}

// Lead implements group.Host. None takes a batch before all can answer for their names, and none
// delivers before all have heard what ended in them.
func (b *member) Lead(epoch batch.LeaderEpoch) error {
	var topics [][]*partition.Partition
	for _, t := range b.m.Image().Topics() {
		topics = append(topics, b.m.partitionsOf(t))
	}
	b.role.Lock()
	defer b.role.Unlock()
	b.role.leads, b.role.epoch = true, epoch
	if err := b.each(func(p *partition.Partition) error { return p.Prepare(epoch) }); err != nil {
		return err
	}
	// Made now, their schedules wait for Deliver; one that a producer makes would not.
	unpaused := slices.DeleteFunc(unpausedNewcomers(topics), func(p *partition.Partition) bool {
		return b.m.failsToPause(p, p.MakeSchedule())
	})
	for _, id := range b.Partitions() {
		b.partition(id).Lead()
	}
	for _, p := range unpaused {
		b.m.failsToPause(p, p.BeginPause())
	}
	if err := b.each((*partition.Partition).Retell); err != nil {
		return err
	}
	for _, id := range b.Partitions() {
		b.partition(id).Deliver()
	}
	return nil
}

// unpausedNewcomers returns those whom the leader before has not come to pause: see pauseNewcomers.
func unpausedNewcomers(topics [][]*partition.Partition) (newcomers []*partition.Partition) {
	for _, all := range topics {
		if !isPaused(all) {
			continue
		}
		for _, p := range all {
			if p.Schedule() == nil {
				newcomers = append(newcomers, p)
			}
		}
	}
	return newcomers
}

// Resign implements group.Host.
func (b *member) Resign() {
	b.role.Lock()
	defer b.role.Unlock()
	b.role.leads = false
	for _, id := range b.Partitions() {
		b.partition(id).Resign()
	}
}

// Follow implements group.Host.
func (b *member) Follow() error { return b.each((*partition.Partition).Follow) }
