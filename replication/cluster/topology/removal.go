package topology

import (
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// This file plans the last steps of a broker's removal, after its replicas have been moved. A
// learner of the metadata Raft group is removed at once. A voter is first replaced, and runs until
// the Raft group has removed it.

// NextRemoval returns the next commands that remove brokers, or none while it must wait. It leaves
// out a broker that a data Raft group still lists. The caller repeats the call until image.Broker
// returns nil for all nodes.
func (v *View) NextRemoval(image *metadata.Image, nodes []int32) []metadata.Command {
	if commands := planDepartures(image, v); len(commands) > 0 {
		return commands
	}
	nodes = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(nodes))),
		func(node int32) bool { return image.Broker(node) == nil || hasReplicas(image, node) })
	g := image.ReplicaGroup(metadata.MetadataGroup)
	learners := slices.DeleteFunc(slices.Clone(nodes), func(node int32) bool {
		_, votes := g.ReplicaOn(node)
		return votes
	})
	if len(learners) > 0 {
		return []metadata.Command{{RemoveBrokers: &metadata.RemoveBrokers{Nodes: learners}}}
	}
	kept := slices.DeleteFunc(g.Nodes(), func(node int32) bool { return slices.Contains(nodes, node) })
	if len(kept) == len(g.Members) {
		return nil
	}
	target, wanted := v.fillVoters(image, kept, nodes)
	// With fewer voters, the next restart of a broker would stop the metadata.
	if len(target) < min(wanted, defaultReplicas) {
		return nil
	}
	if next, ok := v.NextMembers(image, g, target); ok {
		return setGroups(next)
	}
	return nil
}

// fillVoters adds running learners to the voters in kept, up to the number that the cluster should
// have without the brokers in removed. It also returns that number.
func (v *View) fillVoters(image *metadata.Image, kept, removed []int32) (_ []int32, wanted int) {
	staying := slices.DeleteFunc(stayingBrokers(image), func(b placement.Broker) bool {
		return slices.Contains(removed, b.ID)
	})
	wanted = metadataVoters(staying)
	staying = slices.DeleteFunc(staying, func(b placement.Broker) bool {
		return !v.canVote(b.ID) && !slices.Contains(kept, b.ID) // Fill needs the racks of kept.
	})
	return placement.Fill(0, kept, wanted, staying), wanted
}

// planPromotions gives the metadata Raft group the voters that a removal could not, because their
// brokers were down.
func planPromotions(image *metadata.Image, v *View) []metadata.Command {
	g := image.ReplicaGroup(metadata.MetadataGroup)
	if g == nil || g.IsChanging() ||
		len(g.Demoting) > 0 || len(g.Members) >= metadataVotersMax {
		return nil
	}
	target, wanted := v.fillVoters(image, g.Nodes(), nil)
	racks := RacksIn(image)
	if len(target) == wanted && len(racks.Critical(target)) <= len(racks.Critical(g.Nodes())) {
		if next, ok := v.NextMembers(image, g, target); ok {
			return setGroups(next)
		}
	}
	return nil
}

// changeMetadataVoters makes target the voters of the metadata Raft group once a majority of them
// could vote. Every broker is a learner already, so none has to join.
func (v *View) changeMetadataVoters(
	image *metadata.Image, g *metadata.ReplicaGroup, target []int32,
) {
	_, unwanted := split(g.Members, func(m metadata.Member) bool {
		return slices.Contains(target, m.Node)
	})
	absent := slices.DeleteFunc(slices.Clone(target), v.canVote)
	isNeeded := func(m metadata.Member) bool { return hasReplicas(image, m.Node) }
	isNew := func(node int32) bool { return !slices.Contains(g.Nodes(), node) }
	if 2*len(absent) >= len(target) || slices.ContainsFunc(absent, isNew) ||
		slices.ContainsFunc(unwanted, isNeeded) {
		return
	}
	admit(image, g, target)
	g.Leaving = append(g.Leaving, unwanted...)
}

// canVote reports whether a broker is running with a usable replica of the metadata.
func (v *View) canVote(node int32) bool {
	state := v.memberState(node, metadata.MetadataGroup)
	return v.IsAlive(node) && !v.Hangs(node) && state.Last > 0 && state.Condition < raftgroup.Copying
}

// planDepartures removes the brokers that have left the metadata Raft group. They cannot follow the
// metadata any more, so the controller removes them even if their operation has been cancelled.
func planDepartures(image *metadata.Image, v *View) []metadata.Command {
	old := image.ReplicaGroup(metadata.MetadataGroup)
	if old == nil {
		return nil
	}
	g := *old
	var gone []metadata.Member
	gone, g.Leaving = split(old.Leaving, func(m metadata.Member) bool {
		return v.hasLeft(image, g.ID, m)
	})
	if len(gone) == 0 {
		return nil
	}
	removal := &metadata.RemoveBrokers{Nodes: (&metadata.ReplicaGroup{Members: gone}).Nodes()}
	return append(setGroups(g), metadata.Command{RemoveBrokers: removal})
}

// hasReplicas reports whether a data Raft group lists a broker.
func hasReplicas(image *metadata.Image, node int32) bool {
	return slices.ContainsFunc(image.ReplicaGroups(), func(g *metadata.ReplicaGroup) bool {
		_, has := g.ReplicaOn(node)
		return has && g.ID != metadata.MetadataGroup
	})
}

// stayingBrokers returns the brokers that may get new replicas.
func stayingBrokers(image *metadata.Image) []placement.Broker {
	return placementBrokers(slices.DeleteFunc(image.Brokers(), func(b *metadata.Broker) bool {
		return image.IsBeingRemoved(b.Node)
	}))
}
