package topology

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// This file limits the size of a cluster. Without metadata.FeatureScale the limits are those that
// an older broker enforces on the heartbeats and Raft logs of its peers.

const (
	// BrokersMax limits the cluster size, because every broker is a member of the metadata Raft group.
	// A disk that replaces another adds a member for a while.
	BrokersMax = raftgroup.MembersMax / 2
	// SmallBrokersMax replaces BrokersMax without metadata.FeatureScale.
	SmallBrokersMax = 24
	// GroupsMax limits the Raft groups on one broker, including the metadata Raft group. Each costs a
	// goroutine, a Raft log and idle traffic. Without metadata.FeatureScale it limits the cluster.
	GroupsMax = 256
)

// hasSmallLimits reports whether an older broker may still be part of the cluster.
func hasSmallLimits(image *metadata.Image) bool { return !image.Supports(metadata.FeatureScale) }

// CheckRoomForBroker returns an error if the cluster cannot have one more broker.
func CheckRoomForBroker(image *metadata.Image) error {
	switch n := image.BrokerCount(); {
	case n >= BrokersMax:
		return fmt.Errorf("the cluster already has the maximum of %d brokers", BrokersMax)
	case n >= SmallBrokersMax && hasSmallLimits(image):
		return fmt.Errorf("the cluster already has the maximum of %d brokers for feature level %d; to "+
			"allow %d, upgrade all brokers and run chronos cluster upgrade", SmallBrokersMax,
			image.Level(), BrokersMax)
	}
	return nil
}

// ErrTooManyGroups means that a change would exceed GroupsMax. Nothing was changed.
var ErrTooManyGroups = errors.New("too many replica groups")

// CheckGroupGrowth returns an error that wraps ErrTooManyGroups if image, the result of a planned
// change, has more Raft groups than the cluster's feature level allows. A broker may keep as many
// as it has in before.
func CheckGroupGrowth(before, image *metadata.Image) error {
	if hasSmallLimits(image) {
		if !slices.ContainsFunc(image.ReplicaGroups(), func(g *metadata.ReplicaGroup) bool {
			return g.ID >= GroupsMax
		}) {
			return nil
		}
		return fmt.Errorf("%w: a cluster at feature level %d can have %d in total; to allow %d on each "+
			"broker, upgrade all brokers and run chronos cluster upgrade", ErrTooManyGroups,
			image.Level(), GroupsMax, GroupsMax)
	}
	hosted := GroupsByBroker(image)
	for _, b := range image.Brokers() {
		if n := hosted[b.Node]; n > GroupsMax && n > GroupsByBroker(before)[b.Node] {
			return fmt.Errorf("%w: broker %d would be in %d, and the limit is %d on each broker",
				ErrTooManyGroups, b.Node, n, GroupsMax)
		}
	}
	return nil
}

// GroupsByBroker counts the Raft members that each broker hosts.
func GroupsByBroker(image *metadata.Image) map[int32]int {
	hosted := map[int32]int{}
	for b := range image.EachBroker() {
		hosted[b.Node] = 1 // Every broker is a voter or a learner of the metadata Raft group.
	}
	for _, g := range image.ReplicaGroups() {
		if g.ID == metadata.MetadataGroup {
			continue
		}
		for _, m := range g.AllMembers() {
			hosted[m.Node]++
		}
	}
	return hosted
}

// checkProposalGroups applies the limit on Raft groups to a proposal that leads from before to
// after. A registration and a recovery may exceed the limit, because they restore lost replicas.
func checkProposalGroups(before, after *metadata.Image, p *metadata.Proposal) error {
	if after.Supports(metadata.FeatureScale) && slices.ContainsFunc(p.Commands,
		func(c metadata.Command) bool { return c.SetBroker != nil || c.Recover != nil }) {
		return nil
	}
	return CheckGroupGrowth(before, after)
}
