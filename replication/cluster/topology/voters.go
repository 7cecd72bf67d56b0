package topology

import (
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

// This file keeps the voters of the metadata Raft group spread over the racks. Every broker has
// the metadata already, so an exchange of voters copies nothing, and the controller makes it
// without being asked. A voter that is replaced stays in Members, and is listed in Demoting, until
// Raft has made it a learner. Members thus covers every broker whose vote may be needed.

// metadataVotersMax limits the voters of the metadata Raft group.
const metadataVotersMax = 5

// metadataVoters returns the odd number of voters to which the metadata Raft group grows. It is
// three if five would depend on one rack, and three would not. A removal can leave one voter more.
func metadataVoters(brokers []placement.Broker) int {
	racks := placement.RacksOf(brokers)
	if racks.CanSpread(defaultReplicas) && !racks.CanSpread(metadataVotersMax) {
		return defaultReplicas
	}
	return min((len(brokers)-1)/2*2+1, metadataVotersMax)
}

// RacksIn returns the racks of all registered brokers.
func RacksIn(image *metadata.Image) placement.Racks {
	return placement.RacksOf(placementBrokers(image.Brokers()))
}

// planVoterExchange returns the next step of an exchange of voters.
func planVoterExchange(image *metadata.Image, v *View) []metadata.Command {
	old := image.ReplicaGroup(metadata.MetadataGroup)
	actual := v.leaderState(metadata.MetadataGroup).Voters
	if old == nil || old.IsChanging() ||
		len(actual) == 0 || v.Image.Version() != image.Version() ||
		slices.ContainsFunc(actual, func(node int32) bool { return image.Broker(node) == nil }) {
		return nil
	}
	g, wanted := *old, except(old.Nodes(), old.Demoting)
	var target []int32
	switch isAbsent := func(node int32) bool { return !v.canVote(node) }; {
	case len(except(actual, old.Nodes())) > 0:
		// A leader with older metadata has promoted a voter that had been dropped already.
		target = wanted
	case len(old.Demoting) == 0:
		target = v.betterVoters(image)
	case slices.Equal(actual, slices.Sorted(slices.Values(wanted))):
		admit(image, &g, wanted)
		return setGroups(g)
	case slices.ContainsFunc(except(wanted, actual), isAbsent):
		// A new voter has failed before its promotion, so the present voters stay.
		target = except(old.Nodes(), except(old.Nodes(), actual))
	}
	surplus := slices.Concat(old.Nodes(), except(actual, old.Nodes()))
	surplus = except(surplus, target)
	if target == nil || len(target)+len(surplus) > ReplicasMax {
		return nil
	}
	admit(image, &g, slices.Concat(target, surplus))
	g.Demoting = surplus
	return setGroups(g)
}

// betterVoters returns voters that depend on fewer racks than the present ones, or nil. All
// present voters must be running, so that an exchange never adds to an outage.
func (v *View) betterVoters(image *metadata.Image) []int32 {
	voters, racks := image.ReplicaGroup(metadata.MetadataGroup).Nodes(), RacksIn(image)
	critical := len(racks.Critical(voters))
	isUnfit := func(node int32) bool { return !v.canVote(node) || image.IsBeingRemoved(node) }
	if critical == 0 || slices.ContainsFunc(voters, isUnfit) {
		return nil
	}
	fit := slices.DeleteFunc(stayingBrokers(image), func(b placement.Broker) bool {
		return isUnfit(b.ID)
	})
	target := placement.Respread(0, voters, metadataVoters(fit), fit)
	if len(target) < defaultReplicas || len(racks.Critical(target)) >= critical {
		return nil
	}
	return target
}

// IsExchangingVoters reports whether the controller is spreading the voters of the metadata over
// the racks, or is about to.
func (v *View) IsExchangingVoters(image *metadata.Image) bool {
	return len(image.ReplicaGroup(metadata.MetadataGroup).Demoting) > 0 || v.betterVoters(image) != nil
}

// AwaitsSpread reports whether the metadata depends on one rack although it need not.
func AwaitsSpread(image *metadata.Image) bool {
	racks := RacksIn(image)
	return racks.CanSpread(defaultReplicas) &&
		len(racks.Critical(image.ReplicaGroup(metadata.MetadataGroup).Nodes())) > 0
}

// except returns the nodes that are not in others.
func except(nodes, others []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(nodes), func(node int32) bool {
		return slices.Contains(others, node)
	})
}
