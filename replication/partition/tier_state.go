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

// This file stores a partition's tier.State: in the bounds of a replica, and in two files on a
// single node. Only the holder of work proposes a change.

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
}

// lostTier returns the state of a partition that may have lost its own. Reads below the local log
// then fail with a retriable error, instead of resetting the consumers.
func (p *Partition) lostTier() tier.State {
	if c := p.config.Load().Remote; c.IsEnabled && p.log.Start() > 0 {
		return tier.State{Area: c.Area, Generation: c.Generation}
	}
	return tier.State{}
}

// openTier reads the files of a single node. A replica needs them only for its first Raft group.
func (p *Partition) openTier() error {
	if p.config.Load().Remote.Generation == 0 {
		return nil
	}
	var states [2]tier.State
	isCorrupt := false
	for i, name := range [...]string{datadir.Tier, datadir.TierCopy} {
		var err error
		states[i], err = datadir.ReadTierFile(p.node.FS, p.node.FS.PathJoin(p.dir, name))
		if errors.Is(err, log.ErrCorrupt) {
			p.Logger().Error("the partition's record of its remote objects is corrupt", zap.Error(err))
			isCorrupt = true
		} else if err != nil {
			return err
		}
	}
	if states[1].Generation > max(states[0].Generation, p.config.Load().Remote.Generation) {
		states[1] = tier.State{} // A downgrade by 0.4.0 resets the generation, but keeps the copy.
	}
	s, lost := tier.Newer(states[0], states[1]), p.lostTier()
	isLost := s.Area == "" && s.Generation < lost.Generation
	if isLost && (isCorrupt || !p.isReplica()) {
		s = lost
	}
	p.mu.bounds.proposed.Tier = s
	if p.isReplica() {
		return nil
	}
	if !isLost && s != states[0] {
		p.Logger().Warn("the file remote is missing, corrupt or outdated; using its second copy",
			zap.String("dir", p.dir))
	}
	p.installTierLocked(s)
	p.isTierMissing.Store(isLost && !isCorrupt)
	p.tierFilesDiffer.Store(!isLost && states[0] != states[1])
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
		// The first file has committed the state. completeTierLocked repeats a failed copy.
		p.tierFilesDiffer.Store(datadir.WriteTierCopy(p.node.FS, p.dir, s) != nil)
		p.isTierMissing.Store(false)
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

// completeTierLocked writes a single node's files if they differ. It also records that a log which
// does not start at 0 has uploaded nothing, because a start would take it for one with a lost
// state. The caller holds work.
func (p *Partition) completeTierLocked(start batch.Offset) {
	s, localStart := p.proposedTier()
	c := p.config.Load().Remote
	isNew := c.IsEnabled && s.Area == "" && s.Generation < c.Generation && max(start, localStart) > 0
	if isNew {
		s.Generation = c.Generation
	}
	if isNew || p.tierFilesDiffer.Load() {
		// A full disk must not stop the deletion that follows. The next call tries again.
		_ = p.commitTierLocked(p.LeaderEpoch(), s, nil)
	}
}

// hideLocked commits the log start offset of a tiered partition, before anything below it is
// deleted in either tier. The caller holds work.
func (p *Partition) hideLocked(to batch.Offset, quit <-chan struct{}) error {
	if !p.isReplica() {
		p.completeTierLocked(to)
	}
	s, _ := p.proposedTier()
	if s.Area == "" || to <= p.LogStart() {
		return nil
	}
	s.Start = max(s.Start, to)
	s.End = max(s.End, min(p.rootEpochEnd(s), s.Start)) // The log will forget its epochs below Start.
	return p.commitTierLocked(p.LeaderEpoch(), s, quit)
}

// rootEpochEnd returns tier.Facts.RootEpochEnd. The caller holds work.
func (p *Partition) rootEpochEnd(s tier.State) batch.Offset {
	if s.Root == "" {
		return s.End
	}
	_, end := p.log.EpochEnd(tier.RootEpoch(s))
	// For an epoch that it has forgotten, the log gives the start of the oldest one that it knows.
	if isKnown := end > p.log.Start() && p.log.EpochAt(end-1) >= 0; !isKnown {
		return s.End
	}
	return max(s.End, end)
}
