package raftgroup

import (
	"errors"
	"fmt"
	"maps"
)

// This file truncates the partitions and passes commits to them. A mark is a Raft entry that holds
// the new end offsets of some partitions, but not their batches. A position is a partition's end
// offsets plus its bounds, such as the log start offset. Conditions are ordered: Healthy <
// NotServing < DiskFull < ClockSkewed < Copying < Corrupt < StaleDisk < Removed.

// replicaWork is the work needed to bring the partitions in line with the Raft log. It is done in
// the order of the fields, and each step is retried after a transient error.
type replicaWork struct {
	// follow is set if the partitions have resigned but still hold uncommitted state.
	follow bool
	// truncate holds the partitions that may have batches after the last mark. truncateAll stands for
	// all partitions.
	truncate    map[PartitionID]struct{}
	truncateAll bool
	// commits holds the committed positions that have not been passed to Replica.Commit yet.
	commits map[PartitionID]Position
}

func newReplicaWork() replicaWork {
	return replicaWork{truncate: map[PartitionID]struct{}{}, commits: map[PartitionID]Position{}}
}

// queueCommit queues a commit for each partition in m. s is the snapshot after m was applied.
func (w *replicaWork) queueCommit(m *mark, s *RaftSnapshot) {
	for i := range m.deltas {
		w.commits[m.deltas[i].partition] = s.positions[m.deltas[i].partition]
	}
}

func (w *replicaWork) queueAllCommits(s *RaftSnapshot) {
	maps.Copy(w.commits, s.positions)
}

// areTruncated reports whether all logs end at the last mark.
func (w *replicaWork) areTruncated() bool {
	return !w.follow && !w.truncateAll && len(w.truncate) == 0
}

// reconcileReplicas does as much of the queued replicaWork as is possible now.
func (g *Group) reconcileReplicas() error {
	w := &g.replicas
	if w.follow {
		if err := g.o.Host.Follow(); err != nil {
			return g.handleError(err)
		}
		w.follow = false
	}
	// The truncation of marks must be durable first. Otherwise a crash could bring back a mark whose
	// offsets hold different batches.
	if g.health.fault != Healthy || g.needsHeader {
		return nil
	}
	if w.truncateAll {
		for _, id := range g.o.Host.Partitions() {
			w.truncate[id] = struct{}{}
		}
		w.truncateAll = false
	}
	for _, id := range sortedKeys(w.truncate) {
		if r := g.o.Host.Replica(id); r != nil && !g.skipsPartition(id) {
			if err := r.Truncate(g.marks.newest[id].Ends); err != nil {
				return g.handleError(err)
			}
		}
		delete(w.truncate, id)
	}
	return g.commitReplicas()
}

// commitReplicas passes the queued commits to the partitions.
func (g *Group) commitReplicas() error {
	w := &g.replicas
	if w.follow || g.condition() >= Copying || len(w.commits) == 0 {
		return nil
	}
	for _, id := range sortedKeys(w.commits) {
		r, err := g.replica(id)
		if err == nil {
			err = r.Commit(w.commits[id])
		}
		if err == nil || g.skipsPartition(id) {
			delete(w.commits, id)
		} else if err := g.handleError(err); err != nil {
			return err
		}
	}
	return nil
}

// errNoReplica is transient: a mark can arrive before the metadata that creates its partition.
var errNoReplica = errors.New("the partition does not exist on this broker yet")

// errDeletedOnLeader is transient: the leader has applied a deletion before this broker has.
var errDeletedOnLeader = fmt.Errorf("%w, or was deleted on the leader", errNoReplica)

func (g *Group) replica(id PartitionID) (Replica, error) {
	r := g.o.Host.Replica(id)
	if r == nil {
		return nil, fmt.Errorf("%w: %d", errNoReplica, id)
	}
	return r, nil
}
