package topology

import (
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// This file plans the change of a Raft group's members. A new member is Joining while it copies the
// partitions. One command then replaces Members, and the former members are Leaving until the Raft
// group has removed them. DESIGN.md has the rules.

// NextMembers returns the next state of a Raft group on its way to the brokers in target, which is
// in order of leader preference. ok is false if the group has arrived or must wait. The target
// g.Nodes() cancels a change, and another target redirects it.
//
// New members get image.NextIncarnation(), so the caller must apply each result before the next
// call. A broker that leaves the metadata Raft group is then removed from the cluster, so callers
// use NextRemoval for that group.
func (v *View) NextMembers(
	image *metadata.Image, g *metadata.ReplicaGroup, target []int32,
) (next metadata.ReplicaGroup, ok bool) {
	if len(target) == 0 || len(target) > ReplicasMax || validNodes("brokers", target) != nil ||
		slices.ContainsFunc(target, func(node int32) bool {
			return image.Broker(node) == nil || image.IsLeavingMetadata(node)
		}) {
		return *g, false
	}
	if next = *g; g.ID == metadata.MetadataGroup {
		v.changeMetadataVoters(image, &next, target)
	} else {
		v.changeReplicas(image, &next, target)
	}
	return next, !slices.Equal(next.Members, g.Members) || !slices.Equal(next.Joining, g.Joining) ||
		!slices.Equal(next.Leaving, g.Leaving)
}

// changeReplicas takes the steps toward target that a data Raft group is ready for.
func (v *View) changeReplicas(image *metadata.Image, g *metadata.ReplicaGroup, target []int32) {
	isWanted := func(m metadata.Member) bool { return slices.Contains(target, m.Node) }
	_, leaving := split(g.Leaving, func(m metadata.Member) bool { return v.hasLeft(image, g.ID, m) })
	joining, cancelled := split(g.Joining, isWanted)
	g.Joining, g.Leaving = joining, append(leaving, cancelled...)
	for _, node := range target {
		// A broker has one replica of a group, so a leaving one must be gone before it joins again.
		if _, has := g.ReplicaOn(node); !has && len(g.Leaving) <= leavingMax {
			joiner := metadata.Member{Node: node, Incarnation: image.NextIncarnation()}
			g.Joining = append(g.Joining, joiner)
		}
	}
	if v.maySwap(g, target) {
		_, unwanted := split(g.Members, isWanted)
		admit(image, g, target)
		g.Leaving = append(g.Leaving, unwanted...)
	}
}

// leavingMax is the number of leaving members beyond which no member joins.
const leavingMax = ReplicasMax

// hasLeft reports whether a leaving member may stop and delete its files. A member whose disk has
// been replaced has already stopped.
func (v *View) hasLeft(image *metadata.Image, id metadata.ReplicaGroupID, m metadata.Member) bool {
	return slices.Contains(v.leaderState(id).Removed, m) || BanReason(image, m) != ""
}

// leaderState returns the last report of a Raft group's leader. It is empty without a leader.
func (v *View) leaderState(id metadata.ReplicaGroupID) MemberState {
	if l := v.Leadership(id); l.IsConfirmed {
		return v.memberState(l.Node, id)
	}
	return MemberState{}
}

// maySwap reports whether target can become the members of a data Raft group. Each new member must
// have caught up, and so must a majority of target.
func (v *View) maySwap(g *metadata.ReplicaGroup, target []int32) bool {
	leader, kept, upToDate := v.leaderState(g.ID), 0, 0
	for _, node := range target {
		m, has := g.ReplicaOn(node)
		isInSync, isCaughtUp := slices.Contains(leader.InSync, node), slices.Contains(leader.CaughtUp, m)
		switch {
		case !has:
			return false
		case slices.Contains(g.Members, m):
			kept++
		case slices.Contains(g.Leaving, m):
			// While a new member cannot be promoted, the leaving voters stay, and may be taken back.
			isStuck := v.ObstacleToJoining(g.ID, g.Nodes()) != ""
			if !isInSync || !isStuck {
				return false
			}
		case !isCaughtUp:
			return false
		}
		if isInSync || isCaughtUp {
			upToDate++
		}
	}
	isReordering := kept == len(target) && kept == len(g.Members)
	return isReordering || 2*upToDate > len(target)
}

// ObstacleToJoining says why one of the brokers, which does not vote in a Raft group yet, cannot
// catch up. It returns "" if all can.
func (v *View) ObstacleToJoining(id metadata.ReplicaGroupID, nodes []int32) string {
	for _, node := range nodes {
		switch cause := v.memberCause(node, id); {
		case slices.Contains(v.leaderState(id).Voters, node):
		case !v.IsAlive(node):
			return fmt.Sprintf("broker %d is down", node)
		case cause == CauseDiskHangs, cause == CauseDiskFull:
			return v.memberCauseText(cause, node, id)
		}
	}
	return ""
}

// admit makes nodes the Members of g. A broker that is joining or leaving keeps its replica.
func admit(image *metadata.Image, g *metadata.ReplicaGroup, nodes []int32) {
	members := make([]metadata.Member, len(nodes))
	for i, node := range nodes {
		var has bool
		members[i], has = g.ReplicaOn(node)
		if !has {
			members[i] = NewMember(image, g.ID, node)
		}
	}
	isAdmitted := func(m metadata.Member) bool { return slices.Contains(members, m) }
	_, g.Joining = split(g.Joining, isAdmitted)
	_, g.Leaving = split(g.Leaving, isAdmitted)
	g.Members, g.Demoting = members, nil
}

// NewMember returns the member that a broker gets in an existing Raft group. It has a fresh
// incarnation, because the broker may have been a member before. That does not apply to the
// metadata Raft group, which no registered broker has left.
func NewMember(image *metadata.Image, id metadata.ReplicaGroupID, node int32) metadata.Member {
	if id == metadata.MetadataGroup {
		return image.Broker(node).Member()
	}
	return metadata.Member{Node: node, Incarnation: image.NextIncarnation()}
}

// split divides members into two new lists.
func split(
	members []metadata.Member, is func(metadata.Member) bool,
) (matching, others []metadata.Member) {
	for _, m := range members {
		if is(m) {
			matching = append(matching, m)
		} else {
			others = append(others, m)
		}
	}
	return matching, others
}

// DesiredMembership returns the membership that an image gives a Raft group.
func DesiredMembership(image *metadata.Image, g *metadata.ReplicaGroup) raftgroup.Membership {
	demoted, voters := split(g.Members, func(m metadata.Member) bool {
		return slices.Contains(g.Demoting, m.Node)
	})
	d := raftgroup.Membership{
		Voters: MemberIDs(voters), Learners: MemberIDs(g.Joining), Leaving: MemberIDs(g.Leaving),
		Demoted: MemberIDs(demoted), Seal: AttemptIn(image, g.ID),
	}
	if g.ID == metadata.MetadataGroup {
		for _, known := range image.Brokers() {
			if !slices.Contains(g.Leaving, known.Member()) {
				d.Learners = append(d.Learners, MemberID(known.Member()))
			}
		}
	}
	for _, m := range g.AllMembers() {
		if image.AvoidsLeadership(m.Node) {
			d.Drained = append(d.Drained, MemberID(m))
		}
	}
	if image.IsRaised() {
		d.IssuedBelow = MemberID(metadata.Member{Incarnation: image.NextIncarnation()})
	}
	return d
}

// PlanReplacement returns the commands that put m in the place of g's member on the same broker.
func PlanReplacement(g *metadata.ReplicaGroup, m metadata.Member) []metadata.Command {
	return setGroups(withMember(g, m))
}

func setGroups(groups ...metadata.ReplicaGroup) []metadata.Command {
	return []metadata.Command{{SetReplicaGroups: &metadata.SetReplicaGroups{Groups: groups}}}
}
