package cluster

import (
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// RestoredDisk describes the data directory of one restored broker.
type RestoredDisk struct {
	Disk
	Node int32
	// Image is the result of PlaceRestored, with its cluster ID.
	Image *metadata.Image
	// Positions has the position of each of the broker's partitions, by Raft group.
	Positions map[metadata.ReplicaGroupID]map[raftgroup.PartitionID]raftgroup.Position
	// Log is used to open the Raft logs.
	Log log.Options
}

// Write creates the broker's identity file and Raft logs. It is not atomic, and the directory must
// have no Raft logs.
func (d *RestoredDisk) Write() error {
	self := d.Image.Broker(d.Node).Member()
	if err := (identity{d.Image.ClusterID(), self.Node, self.Incarnation}).write(d.Disk); err != nil {
		return err
	}
	for _, g := range d.Image.ReplicaGroups() {
		s := raftgroup.FirstState{
			Term: raftgroup.Term(g.AdoptTerm), Voters: topology.MemberIDs(g.Members),
			Positions: d.Positions[g.ID],
		}
		if g.ID == metadata.MetadataGroup {
			s.Positions = map[raftgroup.PartitionID]raftgroup.Position{
				metadataLogID: {Ends: raftgroup.Ends{progress.PartitionLog: metadata.RestoredEnd}},
			}
			for _, b := range d.Image.Brokers() {
				if !slices.Contains(g.Members, b.Member()) {
					s.Learners = append(s.Learners, topology.MemberID(b.Member()))
				}
			}
		} else if !slices.Contains(g.Members, self) {
			continue
		}
		err := raftgroup.Create(raftgroup.Options{
			ID: topology.MemberID(self), Dir: d.FS.PathJoin(d.Dir, raftLogDir(g.ID, 0)), Log: d.Log,
		}, s)
		if err != nil {
			return fmt.Errorf("write the Raft log of replica group %d: %w", g.ID, err)
		}
	}
	return nil
}
