package raftgroup

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
)

// A member whose Raft log is corrupt has lost its votes and must not participate again, but its
// broker can keep running. The member creates a new Raft log with the condition StaleDisk. It keeps
// its partitions' logs until it is replaced, because a forced recovery may need them.
//
// A mark is a Raft entry that holds the new end offsets of some partitions, but not their batches.

// CorruptSuffix is added to the name of the directory with the corrupt log. While that directory
// exists, the new log is not durable yet.
const CorruptSuffix = ".corrupt"

// openDespiteCorruption is Open for Options.SurvivesCorruptLog.
func openDespiteCorruption(o Options) (*Group, error) {
	fs, corruptDir := o.Log.FS, o.Dir+CorruptSuffix
	if _, statErr := fs.Stat(corruptDir); statErr != nil {
		_, dirErr := fs.Stat(o.Dir)
		g, err := openIntact(o)
		isLost := errors.Is(err, log.ErrCorrupt) || o.HasBadSector && log.IsReadError(err)
		if dirErr != nil || !isLost {
			return g, err
		}
		o.Logger.Error("this member's Raft log is corrupt; the member stops participating and will be "+
			"rebuilt from the other replicas. If they cannot elect a leader, run chronos cluster recover",
			zap.Error(err))
		if err := fs.Rename(o.Dir, corruptDir); err != nil {
			return nil, fmt.Errorf("move a corrupt Raft log aside: %w", err)
		}
	}
	// A crash may have left a part of the new log.
	if err := errors.Join(fs.RemoveAll(o.Dir), fs.SyncDir(fs.PathDir(o.Dir)),
		o.Log.Inventory.Forget(o.Log.Name), o.Log.Inventory.Sync()); err != nil {
		return nil, fmt.Errorf("replace the corrupt Raft log in %s: %w", o.Dir, err)
	}
	g, err := open(o, (*Group).createStale)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(fs.RemoveAll(corruptDir), fs.SyncDir(fs.PathDir(o.Dir))); err != nil {
		return nil, errors.Join(fmt.Errorf("remove a corrupt Raft log: %w", err), g.Close())
	}
	return g, nil
}

// lostLogCopying is the value of Group.copying that createStale stores. The first snapshot of a new
// member has a higher index, because it includes the entry that added the member.
const lostLogCopying = 1

// hasLostRaftLog reports whether this member's Raft log is one that createStale has written.
func (g *Group) hasLostRaftLog() bool {
	return g.isStaleWithoutVoters() && g.copying == lostLogCopying
}

// isStaleWithoutVoters reports whether this member has lost its Raft log, or was restored from a
// backup that precedes its first snapshot.
func (g *Group) isStaleWithoutVoters() bool {
	return g.health.fault == StaleDisk && len(g.marks.applied.members.Voters) == 0
}

// createStale durably writes the first record of the new log.
func (g *Group) createStale() error {
	g.marks.resetTo(initialSnapshot(nil))
	// As during a snapshot transfer, the partitions hold records that no mark covers.
	g.health.fault, g.copying = StaleDisk, lostLogCopying
	if err := g.flushFirstRecord(); err != nil {
		return err
	}
	return g.restartRaft()
}

// flushFirstRecord writes the header and the base snapshot, and waits until they are durable.
func (g *Group) flushFirstRecord() error {
	r := g.newRecord()
	r.base = g.marks.base
	if _, err := g.raftLog.write(r); err != nil {
		return err
	}
	_, err := g.raftLog.Flush()
	return err
}
