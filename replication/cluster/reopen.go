package cluster

import (
	"fmt"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// repairFlags is the state of a member that the repair loop shares with the other loops.
type repairFlags struct {
	// reopens asks the reconciler to close the member and reopen it as at startup.
	reopens atomic.Bool
	// isVerified is set if the member was reopened right after all its logs were verified.
	isVerified atomic.Bool
	// wasCorruptAtOpen is set if the member was already corrupt when it was opened.
	wasCorruptAtOpen atomic.Bool
	// isBeyondRepair allows the maintenance loop to rebuild the member. It is set when no repair can
	// help and another replica has been verified intact.
	isBeyondRepair atomic.Bool
}

// needsRebuild reports whether the member must be replaced by an empty one: it is worse than
// Corrupt (StaleDisk or Removed), or it is Corrupt and cannot be repaired.
func (r *runner) needsRebuild() bool {
	c := r.Status().Condition
	return c > raftgroup.Corrupt || c == raftgroup.Corrupt && r.repair.isBeyondRepair.Load()
}

// mayBeDropped reports whether the member needs a rebuild and another replica has been verified.
// Without that verification, this member could have the only intact copy of a batch.
func (r *runner) mayBeDropped() bool {
	return r.needsRebuild() && r.repair.isBeyondRepair.Load()
}

// hasMemberToReopen reports whether a member of a data Raft group is waiting to be reopened.
func (b *Broker) hasMemberToReopen() bool {
	for _, m := range *b.members.Load() {
		if m.repair.reopens.Load() {
			return true
		}
	}
	return false
}

// replace closes old, the predecessor of this Member. If the same Raft member is being reopened,
// its Raft log must be complete without the commit journal, so every error is fatal.
func (m *Member) replace(old *Member, self metadata.Member) error {
	err := old.Close()
	if old.self != self {
		return err
	}
	m.repair.isVerified.Store(true)
	if err != nil {
		return fmt.Errorf("close a replica group after a repair: %v", err.Error())
	}
	return nil
}

// reopenMetadata reopens the metadata Raft group if a repair has requested that. The store stays
// open.
func (b *Broker) reopenMetadata() error {
	c, image, self := b.meta, b.store.Image(), b.identity()
	if !c.repair.reopens.Load() {
		return nil
	}
	c.repair.isVerified.Store(true)
	err := c.Close()
	if err == nil {
		err = c.open(b.disk, raftLogDir(metadata.MetadataGroup, 0), b.o.Limits, b.groupOptions(
			metadata.MetadataGroup, image, metadata.Member{Node: self.Node, Incarnation: self.Incarnation}))
	}
	if err != nil {
		return fmt.Errorf("reopen the metadata group after a repair: %w", err)
	}
	c.repair.reopens.Store(false)
	b.updateServing()
	c.Start()
	delete(b.reconciling.desired, &c.runner)
	if g := image.ReplicaGroup(metadata.MetadataGroup); g != nil {
		return b.setMembership(&c.runner, g, image)
	}
	return nil
}
