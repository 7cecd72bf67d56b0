package group

import (
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
)

// A member whose Raft log is corrupt has forgotten its votes, so it can never take part again. That
// is no reason to stop its broker. It begins a new Raft log that says Outdated, and keeps the logs
// of its partitions until it is replaced: a forced recovery may need them.

// corruptSuffix is added to the name of the directory with the corrupt log. While that directory
// exists, the new log is not durable yet.
const corruptSuffix = ".corrupt"

// openDespiteCorruption is Open for Options.SurvivesCorruptLog.
func openDespiteCorruption(o Options) (*Group, error) {
	fs, aside := o.Log.FS, o.Dir+corruptSuffix
	if _, none := fs.Stat(aside); none != nil {
		_, isNew := fs.Stat(o.Dir)
		g, err := openIntact(o)
		isLost := errors.Is(err, log.ErrCorrupt) || o.HasBadSector && log.IsReadError(err)
		if isNew != nil || !isLost {
			return g, err
		}
		o.Logger.Error("this member's Raft log is corrupt; the member takes no part, and is rebuilt from"+
			" the other replicas. If they cannot elect a leader, run chronos cluster recover",
			zap.Error(err))
		if err := fs.Rename(o.Dir, aside); err != nil {
			return nil, fmt.Errorf("move a corrupt Raft log aside: %w", err)
		}
	}
	// A crash may have left a part of the new log.
	if err := errors.Join(fs.RemoveAll(o.Dir), fs.SyncDir(fs.PathDir(o.Dir))); err != nil {
		return nil, fmt.Errorf("replace the corrupt Raft log in %s: %w", o.Dir, err)
	}
	g, err := open(o, (*Group).createOutdated)
	if err != nil {
		return nil, err
	}
	if err := errors.Join(fs.RemoveAll(aside), fs.SyncDir(fs.PathDir(o.Dir))); err != nil {
		return nil, errors.Join(fmt.Errorf("remove a corrupt Raft log: %w", err), g.Close())
	}
	return g, nil
}

// createOutdated durably writes the first record of the new log.
func (g *Group) createOutdated() error {
	g.marks.beginWith(firstState(nil))
	// As during a copy, the logs of the partitions hold records that no mark names.
	g.health.lost, g.copying = Outdated, 1
	r := g.newRecord()
	r.base = g.marks.base
	if _, err := g.own.write(r); err != nil {
		return err
	}
	if _, err := g.own.Flush(); err != nil {
		return err
	}
	return g.restartRaft()
}
