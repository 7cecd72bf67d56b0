package cluster

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// commandsID is the one partition of the metadata's group: the command log. No topic's has it.
const commandsID group.PartitionID = 0

// commands is a broker's part in the metadata's group: its Host, and its one Replica.
type commands struct {
	runner
	store *metadata.Store
	// onApplied hears of each proposal that counts, onImage of the image after some.
	onApplied func(p *metadata.Proposal)
	onImage   func()
	// committed is ahead of the store while that lacks a file handle.
	committed atomic.Int64
	steering  steering

	role struct { // held across an append
		lockorder.Mutex[lockorder.MemberRole]
		epoch batch.LeaderEpoch // 0: it does not lead
		// open is the lowest version for which no proposal is in the log yet.
		open metadata.Version
	}
}

// propose appends a proposal, unless another one is ahead of it.
func (c *commands) propose(p *metadata.Proposal) error {
	c.role.Lock()
	defer c.role.Unlock()
	if c.role.epoch == 0 {
		return fmt.Errorf("%w: the metadata", partition.ErrNotLeader)
	}
	if p.After != max(c.role.open, c.store.Image().Version()) {
		return nil
	}
	bytes, err := c.store.Append(p, c.role.epoch)
	if err != nil {
		c.Report(err)
		return err
	}
	c.role.open = p.After + 1
	c.Grown(commandsID, bytes)
	return nil
}

// Partitions implements group.Host.
func (c *commands) Partitions() []group.PartitionID { return []group.PartitionID{commandsID} }

// Replica implements group.Host.
func (c *commands) Replica(id group.PartitionID) group.Replica {
	if id != commandsID {
		return nil
	}
	return c
}

// IsDeleted implements group.Host.
func (c *commands) IsDeleted(group.PartitionID) bool { return false }

// IsOffline implements group.Host.
func (c *commands) IsOffline(group.PartitionID) bool { return false }

// Lead implements group.Host.
func (c *commands) Lead(epoch batch.LeaderEpoch) error {
	c.role.Lock()
	defer c.role.Unlock()
	c.role.epoch, c.role.open = epoch, 0
	return nil
}

// Resign implements group.Host.
func (c *commands) Resign() { _ = c.Lead(0) }

// Follow implements group.Host. Nothing is known here that is not committed.
func (c *commands) Follow() error { return nil }

// Log implements group.Replica.
func (c *commands) Log(kind progress.LogKind) *log.Log {
	if kind != progress.Visible {
		return nil
	}
	return c.store.Log()
}

// Position implements group.Replica.
func (c *commands) Position() group.Position {
	return group.Position{Ends: group.Ends{progress.Visible: c.store.Log().End()}}
}

// Append implements group.Replica.
func (c *commands) Append(kind progress.LogKind, batches []byte, gapsBelow batch.Offset) error {
	if kind != progress.Visible {
		return fmt.Errorf("%w: the metadata has no staging log", log.ErrBadBatch)
	}
	_, err := c.store.Log().AppendAsFollower(batches, gapsBelow)
	return err
}

// Cut implements group.Replica.
func (c *commands) Cut(to group.Ends) error { return c.store.Log().Truncate(to[progress.Visible]) }

// Enlist implements group.Replica. Commands are rare, and are read before the journal is: so their
// log is synced by itself. After an error that passes, tend calls it again.
func (c *commands) Enlist() {
	l := c.store.Log()
	if l.FlushedEnd() >= l.End() {
		return
	}
	switch _, err := l.Flush(); {
	case err == nil:
		c.Flushed()
	case log.IsTransient(err):
		c.Report(err)
	case !errors.Is(err, log.ErrClosed):
		c.node.OnFailure(fmt.Errorf("sync the metadata log: %w", err))
	}
}

// Commit implements group.Replica.
func (c *commands) Commit(at group.Position) error {
	defer c.onImage()
	c.committed.Store(int64(at.Ends[progress.Visible]))
	return c.store.Commit(at.Ends[progress.Visible], c.onApplied)
}

// Proven implements group.Replica.
func (c *commands) Proven() group.Ends { return group.Ends{progress.Visible: c.store.End()} }

// Snapshot implements group.Replica.
func (c *commands) Snapshot() (s group.Snapshot, err error) {
	s.Ends[progress.Visible], s.Data, err = c.store.Snapshot()
	return s, err
}

// Reset implements group.Replica.
func (c *commands) Reset(kind progress.LogKind, start batch.Offset) error {
	if kind != progress.Visible {
		return fmt.Errorf("%w: the metadata has no staging log", log.ErrBadBatch)
	}
	return c.store.Reset(start)
}

// IsBlank implements group.Replica.
func (c *commands) IsBlank() bool { return c.store.IsBlank() }

// Restore implements group.Replica.
func (c *commands) Restore(snapshot []byte) error {
	defer c.onImage()
	return c.store.Restore(snapshot)
}
