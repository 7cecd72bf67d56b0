package cluster

import (
	"errors"
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// This file turns a recovery plan into metadata commands. A Raft group is stuck if it cannot regain
// a quorum by itself. A forced recovery restarts it from its best surviving replica, the source.

// decision is a confirmed recovery plan, reduced to the data needed to change the metadata.
type decision struct {
	// Term is the term in which all forced Raft groups restart.
	Term      int32                                      `json:"Term"`
	Lost      []int32                                    `json:"Lost"`
	Survivors []int32                                    `json:"Survivors"`
	Groups    map[metadata.ReplicaGroupID]*groupDecision `json:"Groups"`
}

// groupDecision describes how a stuck Raft group restarts.
type groupDecision struct {
	Source  metadata.Member `json:"Source"` // zero if the Raft group restarts empty
	Rebuilt []int32         `json:"Rebuilt"`
}

func memberOf(id raftgroup.MemberID) metadata.Member {
	return metadata.Member{
		Node: nodeOf(id), Incarnation: metadata.DiskIncarnation(id / incarnationFactor),
	}
}

// commands returns the metadata commands that remove the lost brokers, restart the stuck Raft
// groups, and restore replication factors as far as the survivors allow.
func (d *decision) commands(image *metadata.Image) ([]metadata.Command, error) {
	removal := metadata.Command{Recover: &metadata.Recover{Lost: d.Lost}}
	image, _, _ = metadata.Apply(image, removal)
	isSame := func(b *metadata.Broker, node int32) bool { return b.Node == node }
	if len(d.Survivors) == 0 || !slices.EqualFunc(image.Brokers(), d.Survivors, isSame) {
		return nil, errMetadataChanged
	}
	set := &metadata.SetReplicaGroups{}
	for _, old := range image.ReplicaGroups() {
		g, err := d.shrink(image, old)
		if err != nil {
			return nil, err
		}
		set.Groups = append(set.Groups, g)
	}
	image, _, _ = metadata.Apply(image, metadata.Command{SetReplicaGroups: set})
	widen(image, set.Groups)
	return []metadata.Command{removal, {SetReplicaGroups: set}}, nil
}

var errMetadataChanged = errors.New("the brokers or replica groups have changed meanwhile")

// shrink returns a Raft group without its lost members, and restarts it if it is stuck.
func (d *decision) shrink(
	image *metadata.Image, old *metadata.ReplicaGroup,
) (metadata.ReplicaGroup, error) {
	g, stuck := *old, d.Groups[old.ID]
	g.Members, g.IsForced = slices.DeleteFunc(slices.Clone(old.Members), image.IsRemoved), false
	if g.ID != metadata.MetadataGroup && g.ReplicationFactor == 0 &&
		len(g.Members) < len(old.Members) {
		g.ReplicationFactor = len(old.Members) // Keep the replication factor of an explicit assignment.
	}
	if stuck == nil && len(g.Members) > 0 {
		return g, nil
	}
	if stuck == nil || old.AdoptTerm >= d.Term {
		return g, errMetadataChanged
	}
	source := stuck.Source
	if g.IsForced = source.Incarnation != 0; !g.IsForced && len(g.Members) == 0 {
		g.Members = membersOn(image, &g,
			placement.Fill(uint32(g.ID), nil, 1, placementBrokers(image.Brokers())))
	}
	for i, m := range g.Members {
		if !g.IsForced || slices.Contains(stuck.Rebuilt, m.Node) {
			g.Members[i].Incarnation = image.NextIncarnation()
		}
	}
	switch {
	case !g.IsForced:
		source = g.Members[0]
	case slices.Contains(g.Members, source):
	case g.ID == metadata.MetadataGroup: // The source was a learner.
		g.Members = append(g.Members, source)
	default:
		return g, errMetadataChanged
	}
	g.InitialMembers, g.AdoptTerm = []metadata.Member{source}, d.Term
	return g, nil
}

// widen adds members to the Raft groups that have too few.
func widen(image *metadata.Image, groups []metadata.ReplicaGroup) {
	brokers, pools := placementBrokers(image.Brokers()), map[int][]placement.Group{}
	for i := range groups {
		g := &groups[i]
		if pools[g.ReplicationFactor] == nil {
			pools[g.ReplicationFactor] = poolOf(image, g.ReplicationFactor)
		}
		switch pool := pools[g.ReplicationFactor]; {
		case g.ID == metadata.MetadataGroup:
			voters := min((len(brokers)-1)/2*2+1, metadataVotersMax)
			g.Members = membersOn(image, g, placement.Fill(0, g.Nodes(), voters, brokers))
		case len(g.Members) < g.ReplicationFactor:
			one := &pool[slices.IndexFunc(pool,
				func(p placement.Group) bool { return p.ID == uint32(g.ID) })]
			one.Members = placement.Widen(*one, pool, g.ReplicationFactor, brokers)
			g.Members = membersOn(image, g, one.Members)
		}
	}
}
