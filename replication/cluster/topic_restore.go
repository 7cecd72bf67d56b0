package cluster

import (
	"slices"

	"github.com/chronosdb/chronosdb/replication/bounds"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// This file gives a restored topic its Raft groups. They are new, and their first members start
// from the files on their disks. ../backup/intake/DESIGN.md has the rules.

// Disk returns the identity of this broker's data directory.
func (b *Broker) Disk() metadata.Member { return b.member() }

// addRestoredLogs completes the options of a member that starts from restored files.
func addRestoredLogs(o *raftgroup.Options, m *Member, g *metadata.ReplicaGroup) {
	r := g.Restored
	if r == nil || r.Term != g.AdoptTerm || !slices.Contains(g.InitialMembers, m.self) {
		return
	}
	o.AdoptsAt = 0
	o.Inherits = &raftgroup.Inheritance{
		Term: raftgroup.Term(r.Term),
		Sources: func() ([]raftgroup.Source, error) {
			source, err := m.restoredSource(r)
			return []raftgroup.Source{source}, err
		},
	}
}

// restoredSource returns the positions of the restored partitions. The end offsets come from the
// metadata, so that a member whose files have been lost since its report counts as corrupt.
func (m *Member) restoredSource(r *metadata.RestoredLogs) (raftgroup.Source, error) {
	positions := map[raftgroup.PartitionID]raftgroup.Position{}
	for number, ends := range r.Ends {
		at := raftgroup.Position{}
		if replica := m.Replica(raftgroup.PartitionID(number)); replica != nil {
			if hasLed(replica, r.Term) {
				// The member has run before, and has lost its Raft log. This makes it stale.
				return raftgroup.Source{RaftLog: &raftgroup.SourceRaftLog{}}, nil
			}
			snapshot, err := replica.Snapshot()
			if partition.IsTransient(err) {
				return raftgroup.Source{}, err
			}
			start := replica.Log(progress.PartitionLog).Start()
			at = partition.RestoredPosition(snapshot.Data, start, bounds.Tier{})
		}
		at.Ends = ends
		positions[raftgroup.PartitionID(number)] = at
	}
	return raftgroup.RestoredSource(topology.MemberID(m.self), raftgroup.Term(r.Term), positions), nil
}

// hasLed reports whether a replica has batches that a leader has appended in or after a term.
func hasLed(replica raftgroup.Replica, term int32) bool {
	return slices.ContainsFunc([]progress.LogKind{progress.PartitionLog, progress.Staging},
		func(kind progress.LogKind) bool {
			l := replica.Log(kind)
			return l != nil && int32(l.LastEpoch()) >= term
		})
}
