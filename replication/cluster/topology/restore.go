package topology

import (
	"cmp"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

// This file plans a cluster from a backup. Each broker computes the same metadata by itself, and
// is a first member of its Raft groups. The last part plans the restore of one topic. The
// designs of backup/restore and backup/intake have the reasons.

// restoredToken stands in for the token of a join request. No process has it.
const restoredToken = "restored"

// RestoredEpoch returns the first leader epoch after a restore of the image and of logs whose
// highest epoch is newest.
func RestoredEpoch(image *metadata.Image, newest batch.LeaderEpoch) (batch.LeaderEpoch, error) {
	term := max(int32(newest), image.Starts())
	for t := range image.EachTopic() {
		for i := range t.Partitions {
			term = max(term, int32(t.Partitions[i].LeaderEpoch))
		}
	}
	for _, g := range image.ReplicaGroups() {
		term = max(term, g.AdoptTerm, g.Origin.Term())
	}
	if term > math.MaxInt32-2*TermGap {
		return 0, fmt.Errorf("the leader epoch %d leaves no room for later ones", term)
	}
	return batch.LeaderEpoch(TermAbove(term)), nil
}

// CheckPeers returns an error unless the peer addresses, by node ID, can form a cluster.
func CheckPeers(peers map[int32]string) error {
	owners := map[string]int32{}
	err := ValidRange("number of brokers", len(peers), 1, BrokersMax)
	for _, node := range slices.Sorted(maps.Keys(peers)) {
		err = cmp.Or(err, ValidRange("node ID", node, 0, math.MaxInt32),
			ValidWord("peer address", peers[node]))
		if other, ok := owners[peers[node]]; ok && err == nil {
			err = fmt.Errorf("brokers %d and %d have the same address %s", other, node, peers[node])
		}
		owners[peers[node]] = node
	}
	return err
}

// ReplicationFactorOf returns the number of replicas that a topic should have. For the topic of a
// single node it is the default.
func ReplicationFactorOf(image *metadata.Image, t *metadata.Topic) (replicas int) {
	if !image.IsCluster() {
		return defaultReplicas
	}
	for i := range t.Partitions {
		if g := image.ReplicaGroup(t.Partitions[i].Group); g != nil {
			replicas = max(replicas, cmp.Or(g.ReplicationFactor, len(g.Members)))
		}
	}
	return min(cmp.Or(replicas, defaultReplicas), ReplicasMax)
}

// restoredReplicas lowers a replication factor to what the brokers allow. It does not go below the
// default, because such Raft groups grow by themselves as brokers join.
func restoredReplicas(replicas, brokers int) int {
	if replicas == 1 || replicas >= defaultReplicas && replicas <= brokers {
		return replicas
	}
	return max(defaultReplicas, min(replicas, (brokers-1)/2*2+1))
}

// PlaceRestored fills in the brokers and Raft groups of c, and assigns the partitions of c.Topics
// to them. source is the image in the backup.
//
// A partition's brokers depend only on the peers and on its topic's name and replication factor.
// They therefore stay the same from one backup to the next.
func PlaceRestored(c *metadata.RestoredCluster, source *metadata.Image, peers map[int32]string) {
	nodes, members := slices.Sorted(maps.Keys(peers)), map[int32]metadata.Member{}
	var brokers []placement.Broker
	for i, node := range nodes {
		// A broker with FirstIncarnation and without Raft logs would bootstrap a cluster.
		b := metadata.Broker{
			Node: node, Incarnation: FirstIncarnation + 1 + metadata.DiskIncarnation(i),
			Token: restoredToken, PeerAddr: peers[node], Weight: DefaultWeight,
		}
		c.Brokers, members[node] = append(c.Brokers, b), b.Member()
		brokers = append(brokers, placement.Broker{ID: node, Weight: b.Weight})
	}
	addGroup := func(nodes []int32, replicas int) metadata.ReplicaGroupID {
		g := metadata.ReplicaGroup{
			ID: metadata.ReplicaGroupID(len(c.Groups)), ReplicationFactor: replicas,
			AdoptTerm: int32(c.Restore.Epoch),
		}
		for _, node := range nodes {
			g.Members = append(g.Members, members[node])
		}
		g.InitialMembers = g.Members
		c.Groups = append(c.Groups, g)
		return g.ID
	}
	c.Node = nodes[0]
	addGroup(nodes[:metadataVoters(brokers)], 0)
	pools := map[int][]metadata.ReplicaGroupID{}
	for _, t := range c.Topics {
		replicas := restoredReplicas(ReplicationFactorOf(source, source.TopicByID(t.ID)), len(nodes))
		if pools[replicas] == nil {
			// The IDs that placement hashes must not depend on which other pools exist.
			for _, g := range placement.RestoredGroups(replicas, brokers, uint32(replicas)<<16) {
				pools[replicas] = append(pools[replicas], addGroup(g.Members, replicas))
			}
		}
		// Consecutive Raft groups of a pool have different leaders.
		pool := pools[replicas]
		first := int(crc32.ChecksumIEEE([]byte(t.Name)) % uint32(len(pool)))
		for i := range t.Partitions {
			t.Partitions[i].Group = pool[(first+i)%len(pool)]
		}
	}
}

// ErrIncomplete means that too few brokers have all files of a topic that is being restored.
var ErrIncomplete = errors.New("the copy of the topic is incomplete")

// lastingGroupsMax is the number of Raft groups on a broker up to which those of a restored topic
// stay. Further ones are merged into existing groups, which briefly pauses their other topics.
const lastingGroupsMax = 32

// RestoredReplicationFactor returns the replication factor for a topic that had the given one.
func RestoredReplicationFactor(image *metadata.Image, had int) int {
	return restoredReplicas(min(had, ReplicasMax), len(stayingBrokers(image)))
}

// PlaceIncoming returns the brokers of each partition of a topic that is to be restored. They are
// those that a new topic would get.
func (v *View) PlaceIncoming(
	image *metadata.Image, req PlacementRequest,
) (lists [][]int32, _ error) {
	if req.ReplicationFactor == defaultReplicas {
		req.ReplicationFactor = -1 // The default also suits fewer brokers.
	}
	groups, before, err := v.Place(image, req)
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
