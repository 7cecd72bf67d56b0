package partition

import (
	"cmp"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/bounds"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// This file stores a partition's tier.State: in the bounds of a replica, and in a file on a single
// node. Only the holder of work proposes a change.

// Remote returns the partition's remote side, or nil if the partition has never been tiered.
func (p *Partition) Remote() *tier.Partition { return p.remote.Load() }

// RemoteStatus describes the remote side without I/O. ok is false unless the partition is tiered.
func (p *Partition) RemoteStatus() (_ tier.Status, ok bool) {
	s := p.tierState()
	if s.Area == "" && !p.config.Load().Remote.IsEnabled {
		return tier.Status{}, false
	}
	return p.Remote().Status(s), true
}

// ensureRemote must precede the publication of a config or state that uses tiering.
func (p *Partition) ensureRemote() {
	if p.Remote() == nil {
		p.remote.CompareAndSwap(nil, p.node.Tier.NewPartition(tierLog{p}, p.topic, p.index))
		p.node.Tier.Activate()
	}
}

// tierState returns the committed state. Without one, only Start is set, to the local start.
func (p *Partition) tierState() tier.State {
	local := p.LocalStart() // It is read first, because it passes Start only after a state exists.
	if s := p.tiered.Load(); s != nil {
		return *s
	}
	return tier.State{Start: local}
}

func (p *Partition) publishTier(s tier.State) {
	if s.Area == "" {
		p.tiered.Store(nil)
		return
	}
	p.ensureRemote()
	p.tiered.Store(new(s))
	p.isStartInDoubt.Store(false)
}

// lostTier returns the state of a partition that may have lost its own. Reads below the local log
// then fail with a retriable error, instead of resetting the consumers.
func (p *Partition) lostTier() tier.State {
	if c := p.config.Load().Remote; c.IsEnabled && p.log.Start() > 0 {
		return tier.State{Area: c.Area, Generation: c.Generation}
	}
	return tier.State{}
}

// openTier reads the file of a single node. A replica needs it only for its first Raft group.
func (p *Partition) openTier() error {
	if p.config.Load().Remote.Generation == 0 {
		return nil
	}
	s, err := datadir.ReadTier(p.node.FS, p.dir)
	if errors.Is(err, log.ErrCorrupt) {
		p.Logger().Error("the partition's record of its remote objects is corrupt", zap.Error(err))
		s, err = p.lostTier(), nil
	}
	if p.mu.bounds.proposed.Tier = s; err != nil || p.isReplica() {
		return err
	}
	p.installTierLocked(s)
	p.isStartInDoubt.Store(s.Area == "" && p.lostTier().Area != "")
	return p.node.FS.SyncDir(p.dir) // A killed process may have renamed the file.
}

// installTierLocked commits a state on a single node.
func (p *Partition) installTierLocked(s tier.State) {
	p.mu.bounds.proposed.Tier, p.mu.bounds.committed.Tier = s, s
	p.publishTier(s)
	p.committedStart.Store(int64(max(p.LocalStart(), s.Start)))
}

// proposedTier returns the leader's newest state, and the local start that goes with it.
func (p *Partition) proposedTier() (_ tier.State, localStart batch.Offset) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.bounds.proposed.Tier, max(p.mu.bounds.proposed.Start, p.LocalStart())
}

// commitTierLocked replaces the state. The deliveries below s.Start must be settled. After
// errNotCheckpointed the change may still be committed. The caller holds work.
func (p *Partition) commitTierLocked(
	epoch batch.LeaderEpoch, s tier.State, quit <-chan struct{},
) error {
	if !p.isReplica() {
		if err := datadir.WriteTier(p.node.FS, p.dir, s); err != nil {
			return fmt.Errorf("record the remote objects of partition %s: %w", p.Name(), err)
		}
		p.mu.Lock()
		defer p.mu.Unlock()
		p.installTierLocked(s)
		return nil
	}
	err := p.proposeBounds(epoch, func(b *bounds.Bounds) {
		b.Tier, b.Start = s, max(b.Start, s.Start)
	})
	if err != nil {
		return err
	}
	if ok, err := p.await(quit, func() bool { return p.mu.bounds.committed.Tier == s }); !ok {
		return cmp.Or(err, errNotCheckpointed)
	}
	return nil
}

// hideLocked commits the log start offset of a tiered partition, before anything below it is
// deleted in either tier. The caller holds work.
func (p *Partition) hideLocked(to batch.Offset, quit <-chan struct{}) error {
	s, _ := p.proposedTier()
	if s.Area == "" || to <= p.LogStart() {
		return nil
	}
	s.Start = max(s.Start, to)
	return p.commitTierLocked(p.LeaderEpoch(), s, quit)
}
