package cluster

import (
	"fmt"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// healing is what the repairs and the other loops of a broker tell each other about one member.
type healing struct {
	// reopens asks tend to close the member and to open it again, as a start does.
	reopens atomic.Bool
	// isVerified says that the member was opened in that way, right after a check of all its logs.
	isVerified atomic.Bool
	// wasDamagedAtOpen says that its verdict is that of an earlier start, or was found by this one.
	wasDamagedAtOpen atomic.Bool
	// isBeyondRepair lets steer give up a damaged member: a repair has failed, and another replica is
	// intact.
	isBeyondRepair atomic.Bool
}

// isLost reports whether a member is to be replaced by one that begins empty.
func (r *runner) isLost() bool {
	c := r.Status().Condition
	return c > group.Damaged || c == group.Damaged && r.healing.isBeyondRepair.Load()
}

// hasMemberToReopen reports whether a member of a group with partitions waits for that.
func (b *Broker) hasMemberToReopen() bool {
	for _, m := range *b.members.Load() {
		if m.healing.reopens.Load() {
			return true
		}
	}
	return false
}

// succeed closes the member whose place this one takes. If both are the same member, its Raft log
// has to be complete without the commit journal, so every error is fatal.
func (b *Member) succeed(old *Member, self metadata.Member) error {
	err := old.Close()
	if old.self != self {
		return err
	}
	if b.healing.isVerified.Store(true); err != nil {
		return fmt.Errorf("close a replica group after a repair: %v", err.Error())
	}
	return nil
}

// reopenCommands opens the metadata's group again, if it waits for that. The store stays open.
func (b *Broker) reopenCommands() error {
	c, image, self := b.commands, b.store.Image(), b.identity()
	if !c.healing.reopens.Load() {
		return nil
	}
	c.healing.isVerified.Store(true)
	err := c.Close()
	if err == nil {
		err = c.open(b.disk, ownFolder(metadata.MetadataGroup, 0), b.o.Limits, b.groupOptions(
			metadata.MetadataGroup, image, metadata.Member{Node: self.Node, Life: self.Life}))
	}
	if err != nil {
		return fmt.Errorf("open the metadata's group again after a repair: %w", err)
	}
	c.healing.reopens.Store(false)
	b.setAside()
	c.Start()
	delete(b.tending.wanted, &c.runner)
	if g := image.ReplicaGroup(metadata.MetadataGroup); g != nil {
		return b.want(&c.runner, g, image)
	}
	return nil
}
