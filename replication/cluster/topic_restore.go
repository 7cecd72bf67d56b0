package cluster

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/bounds"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// This file gives a restored topic its Raft groups. They are new, and their first members start
// from the files on their disks. ../backup/intake/DESIGN.md has the rules.

// ErrIncomplete means that too few brokers have all files of a topic that is being restored.
var ErrIncomplete = errors.New("the copy of the topic is incomplete")

// lastingGroupsMax is the number of Raft groups on a broker up to which those of a restored topic
// stay. Further ones are merged into existing groups, which briefly pauses their other topics.
const lastingGroupsMax = 32

// RestoredReplicationFactor returns the replication factor for a topic that had the given one.
func RestoredReplicationFactor(image *metadata.Image, had int) int {
	staying := slices.DeleteFunc(image.Brokers(), func(known *metadata.Broker) bool {
		return image.IsBeingRemoved(known.Node)
	})
	return restoredReplicas(min(had, ReplicasMax), len(staying))
}

// PlaceIncoming returns the brokers of each partition of a topic that is to be restored. They are
// those that a new topic would get.
func (b *Broker) PlaceIncoming(
	image *metadata.Image, req PlacementRequest,
) (lists [][]int32, _ error) {
	if req.ReplicationFactor == defaultReplicas {
		req.ReplicationFactor = -1 // The default also suits fewer brokers.
	}
	groups, before, err := b.Place(image, req)
	for _, c := range before {
		image, _, err = metadata.Apply(image, c)
	}
	if err != nil {
		return nil, err
	}
	for _, id := range groups {
		lists = append(lists, image.ReplicaGroup(id).Nodes())
	}
	return lists, nil
}

// RestoredFiles says which partitions of an incoming topic are complete on one disk.
type RestoredFiles struct {
	Disk metadata.Member `json:"Disk"`
	// Ends has the end offsets of both logs of each complete partition, by partition index.
	Ends map[int32][2]batch.Offset `json:"Ends"`
}

// Disk returns the identity of this broker's data directory.
func (b *Broker) Disk() metadata.Member { return b.member() }

// PlanPublication returns the commands that publish an incoming topic. reports has the files of the
// brokers that are running. Each of those must have all its partitions, and they must be a majority
// of every partition's brokers.
func PlanPublication(
	image *metadata.Image, t *metadata.Topic, reports map[int32]RestoredFiles,
) ([]metadata.Command, error) {
	var groups []metadata.ReplicaGroup
	publish, hosted := &metadata.PublishTopic{ID: t.ID}, GroupsByBroker(image)
	byList := map[string]int{}
	for i, p := range t.Partitions {
		ends, err := agreedEnds(image, t, int32(i), reports)
		if err != nil {
			return nil, err
		}
		at, ok := byList[fmt.Sprint(p.Replicas)]
		if !ok {
			g := restoredGroup(image, t.Restore, p.Replicas, reports)
			g.ID = image.NextReplicaGroup() + metadata.ReplicaGroupID(len(groups))
			for _, node := range p.Replicas {
				hosted[node]++
				g.IsTemporary = g.IsTemporary || hosted[node] > lastingGroupsMax
			}
			at, byList[fmt.Sprint(p.Replicas)] = len(groups), len(groups)
			groups = append(groups, g)
		}
		groups[at].Restored.Ends[p.Number] = ends
		publish.Groups = append(publish.Groups, groups[at].ID)
	}
	return append(setGroups(groups...), metadata.Command{PublishTopic: publish}), nil
}

// agreedEnds returns the end offsets that the running brokers of a partition have reported.
func agreedEnds(
	image *metadata.Image, t *metadata.Topic, index int32, reports map[int32]RestoredFiles,
) (agreed [2]batch.Offset, _ error) {
	nodes, holders := t.Partitions[index].Replicas, 0
	for _, node := range nodes {
		known := image.Broker(node)
		if known == nil || image.IsLeavingMetadata(node) {
			return agreed, fmt.Errorf("%w: broker %d was removed during the restore; run chronos topic "+
				"restore %s --abort, and begin again", metadata.ErrInvalidReplicaAssignment, node, t.Name)
		}
		report, isRunning := reports[node]
		if !isRunning {
			continue
		}
		ends, isComplete := report.Ends[index]
		if !isComplete || report.Disk != known.Member() {
			return agreed, fmt.Errorf("%w: broker %d lacks partition %d", ErrIncomplete, node, index)
		}
		if holders > 0 && ends != agreed {
			return agreed, fmt.Errorf("%w: the brokers have different copies of partition %d; run chronos "+
				"topic restore %s --abort, and begin again", metadata.ErrInvalidReplicaAssignment, index, t.Name)
		}
		agreed, holders = ends, holders+1
	}
	if 2*holders <= len(nodes) {
		return agreed, fmt.Errorf("%w: %d of the brokers %v of partition %d are running; start the others",
			ErrIncomplete, holders, nodes, index)
	}
	return agreed, nil
}

// restoredGroup returns a Raft group without an ID and without partitions. A broker that has not
// reported is one of the first voters, but never runs as such. It gets a new member, as if its
// replica were rebuilt, and that member discards the files and copies the leader's.
func restoredGroup(
	image *metadata.Image, r *metadata.TopicRestore, nodes []int32, reports map[int32]RestoredFiles,
) metadata.ReplicaGroup {
	g := metadata.ReplicaGroup{
		ReplicationFactor: r.ReplicationFactor, AdoptTerm: int32(r.Epoch),
		Restored: &metadata.RestoredLogs{
			Term: int32(r.Epoch), Ends: map[metadata.PartitionNumber][2]batch.Offset{},
		},
	}
	for _, node := range nodes {
		member := image.Broker(node).Member()
		g.InitialMembers = append(g.InitialMembers, member)
		if _, hasReported := reports[node]; !hasReported {
			member.Incarnation = image.NextIncarnation()
		}
		g.Members = append(g.Members, member)
	}
	return g
}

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
	return raftgroup.RestoredSource(memberID(m.self), raftgroup.Term(r.Term), positions), nil
}

// hasLed reports whether a replica has batches that a leader has appended in or after a term.
func hasLed(replica raftgroup.Replica, term int32) bool {
	return slices.ContainsFunc([]progress.LogKind{progress.PartitionLog, progress.Staging},
		func(kind progress.LogKind) bool {
			l := replica.Log(kind)
			return l != nil && int32(l.LastEpoch()) >= term
		})
}
