package topology

import (
	"errors"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// This file limits the size of a cluster.

const (
	// BrokersMax limits the cluster size, because every broker is a member of the metadata Raft group.
	// A disk that replaces another adds a member for a while.
	BrokersMax = raftgroup.MembersMax / 2
	// GroupsMax limits the Raft groups on one broker, including the metadata Raft group. Each costs a
	// goroutine, a Raft log and idle traffic.
	GroupsMax = 256
)

// CheckRoomForBroker returns an error if the cluster cannot have one more broker.
func CheckRoomForBroker(image *metadata.Image) error {
	if image.BrokerCount() >= BrokersMax {
		return fmt.Errorf("the cluster already has the maximum of %d brokers", BrokersMax)
	}
	return nil
}

// ErrTooManyGroups means that a change would exceed GroupsMax. Nothing was changed.
var ErrTooManyGroups = errors.New("too many replica groups")

// CheckGroupGrowth returns an error that wraps ErrTooManyGroups if image, the result of a planned
// change, gives a broker more than GroupsMax Raft groups. A broker may keep as many as it has in
// before.
func CheckGroupGrowth(before, image *metadata.Image) error {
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
	if slices.ContainsFunc(p.Commands,
		func(c metadata.Command) bool { return c.SetBroker != nil || c.Recover != nil }) {
		return nil
	}
	return CheckGroupGrowth(before, after)
}
