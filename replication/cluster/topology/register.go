package topology

import (
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

// TermGap is the number of terms that a Raft group skips when it adopts existing logs or restarts
// after a loss. Its leader epochs must exceed all earlier ones, because clients ignore a leader
// with a lower epoch than they have seen.
const TermGap = 1 << 16

// TermAbove returns the first term of a Raft group whose logs have reached term elsewhere.
func TermAbove(term int32) int32 { return term + TermGap }

// PlanBootstrap divides a single node's partitions among Raft groups that have self as their only
// member.
func PlanBootstrap(image *metadata.Image, self metadata.Broker) metadata.Bootstrap {
	first, brokers := []metadata.Member{self.Member()}, placementBrokers([]*metadata.Broker{&self})
	f := metadata.Bootstrap{
		Level: metadata.FeatureLevel, Broker: self,
		GroupsOf: map[metadata.TopicID][]metadata.ReplicaGroupID{},
	}
	adoptsAt, pool := image.Starts(), []placement.Group(nil)
	if image.Partitions() > 0 {
		pool = placement.MoreGroups(nil, defaultReplicas, brokers, 1)
	}
	for _, t := range image.Topics() {
		f.GroupsOf[t.ID] = spread(t.ID, nil, len(t.Partitions), pool, brokers)
		for i, id := range f.GroupsOf[t.ID] {
			pool[id-1].Partitions++
			adoptsAt = max(adoptsAt, int32(t.Partitions[i].LeaderEpoch))
		}
	}
	adoptsAt = TermAbove(adoptsAt)
	for id := range metadata.ReplicaGroupID(len(pool) + 1) {
		g := metadata.ReplicaGroup{ID: id, Members: first, InitialMembers: first, AdoptTerm: adoptsAt}
		if id != metadata.MetadataGroup {
			g.ReplicationFactor = defaultReplicas
		}
		f.Groups = append(f.Groups, g)
	}
	return f
}

// PlanRegistration gives a broker a new disk incarnation, which replaces its old one in all Raft
// groups, and adds it to Raft groups that need more members. lost lists the Raft groups whose only
// replica was on the old disk.
func PlanRegistration(
	image *metadata.Image, joiner metadata.Broker,
) (commands []metadata.Command, lost []metadata.ReplicaGroupID) {
	joiner.Incarnation = image.NextIncarnation()
	commands = []metadata.Command{{SetBroker: &metadata.SetBroker{Broker: joiner}}}
	image, _, _ = metadata.Apply(image, commands[0])
	set, w := &metadata.SetReplicaGroups{}, newWidener(image)
	for _, old := range image.ReplicaGroups() {
		g := withMember(old, joiner.Member())
		if len(g.AllMembers()) == 1 && g.Members[0] != old.Members[0] {
			g.InitialMembers, g.AdoptTerm = g.Members, TermAbove(g.AdoptTerm)
			lost = append(lost, g.ID)
		}
		if !g.IsChanging() || g.ID == metadata.MetadataGroup { // Otherwise a move decides its size.
			_, wasMember := g.MemberOn(joiner.Node)
			w.widen(&g)
			if !wasMember {
				g = withMember(&g, joiner.Member()) // The incarnation of a new disk is fresh too.
			}
		}
		if !slices.Equal(g.AllMembers(), old.AllMembers()) {
			set.Groups = append(set.Groups, g)
		}
	}
	return append(commands, metadata.Command{SetReplicaGroups: set}), lost
}

// widener adds members to Raft groups that have too few, and spreads their preferred leaders.
type widener struct {
	image   *metadata.Image
	brokers []placement.Broker
	pools   map[int][]placement.Group // by replication factor
}

func newWidener(image *metadata.Image) *widener {
	return &widener{image, stayingBrokers(image), map[int][]placement.Group{}}
}

func (w *widener) widen(g *metadata.ReplicaGroup) {
	if g.ID == metadata.MetadataGroup {
		admit(w.image, g, placement.Fill(0, g.Nodes(), metadataVoters(w.brokers), w.brokers))
		return
	}
	if len(g.Members) >= g.ReplicationFactor {
		return
	}
	if w.pools[g.ReplicationFactor] == nil {
		w.pools[g.ReplicationFactor] = poolOf(w.image, g.ReplicationFactor)
	}
	pool := w.pools[g.ReplicationFactor]
	one := &placement.Group{ID: uint32(g.ID), Members: g.Nodes()}
	if i := slices.IndexFunc(pool, func(p placement.Group) bool { return p.ID == one.ID }); i >= 0 {
		one = &pool[i]
	}
	one.Members = placement.Widen(*one, pool, g.ReplicationFactor, w.brokers)
	admit(w.image, g, one.Members)
}

// withMember returns a copy of old in which m replaces the member on the same broker. A leaving
// member is not replaced.
func withMember(old *metadata.ReplicaGroup, m metadata.Member) metadata.ReplicaGroup {
	g := *old
	g.Members, g.Joining = slices.Clone(old.Members), slices.Clone(old.Joining)
	for _, list := range [][]metadata.Member{g.Members, g.Joining} {
		for i := range list {
			if list[i].Node == m.Node {
				list[i] = m
			}
		}
	}
	return g
}

// PlanEmptying returns the command that records that the partitions of the lost Raft groups restart
// at offset 0. It returns none if they have no partitions.
func PlanEmptying(
	image *metadata.Image, lost []metadata.ReplicaGroupID, now time.Time,
) []metadata.Command {
	ends := map[metadata.PartitionNumber]batch.Offset{}
	for t := range image.EachTopic() {
		for i := range t.Partitions {
			if p := &t.Partitions[i]; slices.Contains(lost, p.Group) {
				ends[p.Number] = 0
			}
		}
	}
	if len(ends) == 0 {
		return nil
	}
	return []metadata.Command{{SetReplicaGroups: &metadata.SetReplicaGroups{
		Truncation: &metadata.Truncation{At: clock.ToMs(now), Ends: ends},
	}}}
}

// FirstIncarnation is the disk incarnation of the broker that bootstraps the cluster.
const FirstIncarnation metadata.DiskIncarnation = 1

// BanReason returns the reason why a disk may no longer participate, or "" if it may.
func BanReason(image *metadata.Image, disk metadata.Member) string {
	switch known := image.Broker(disk.Node); {
	case image.IsBanned(disk):
		return fmt.Sprintf("broker %d was removed from the cluster; to add it again, move its data"+
			" directory away, and start it with an empty one and --join", disk.Node)
	case image.IsRemoved(disk) && (known == nil || known.Incarnation >= image.RecoveryIncarnation()):
		return fmt.Sprintf("broker %d was declared lost and removed from the cluster; move its data"+
			" directory away, and start it with an empty one and --join", disk.Node)
	case known != nil && known.Incarnation > disk.Incarnation:
		return replacedText(disk.Node)
	}
	return ""
}

// replacedText tells a broker that a newer disk has its node ID.
func replacedText(node int32) string {
	return fmt.Sprintf("another disk has replaced this one as broker %d; start with an empty data "+
		"directory, or with that disk", node)
}
