package topology

import (
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// After startup, a broker is not ready until it has been in the ISR of each of its Raft groups
// once. A rolling restart can then stop the next broker. Readiness is only reported: the broker
// accepts clients and can lead before it is ready. Raft groups that cannot elect a leader are
// ignored.

// catchUpGoal is the Raft entry that a replica must reach: the last entry that the leader reported
// in the first heartbeat that this broker got from it. The ISR alone is not enough, because it may
// still refer to this broker's previous process or disk.
type catchUpGoal struct {
	term raftgroup.Term
	last raftgroup.Index
}

// trackCatchUp tracks the Raft groups in which this broker has not been in sync since it began to
// serve. older may be nil.
func (v *View) trackCatchUp(older *View) {
	switch self := v.Broker(v.Self); {
	case older != nil && older.goals != nil:
		v.goals = maps.Clone(older.goals)
	case self == nil || !self.Serves:
		return
	default:
		v.goals = map[metadata.ReplicaGroupID]catchUpGoal{}
		for _, g := range v.Image.ReplicaGroups() {
			v.goals[g.ID] = catchUpGoal{}
		}
	}
	for id, goal := range v.goals {
		g, l, own := v.Image.ReplicaGroup(id), v.Leadership(id), v.memberState(v.Self, id)
		if l.IsConfirmed && l.Term != goal.term {
			goal = catchUpGoal{l.Term, v.memberState(l.Node, id).Last}
			v.goals[id] = goal
		}
		isInSync := l.IsConfirmed && l.ShowsInSync(v.Self) && own.Term == l.Term &&
			own.Last >= goal.last && own.Condition < raftgroup.Copying
		if isInSync || g == nil || !slices.Contains(g.Nodes(), v.Self) {
			delete(v.goals, id)
		}
	}
}

// CatchingUp returns the sorted Raft groups that keep this broker from being ready after startup.
func (v *View) CatchingUp() (groups []metadata.ReplicaGroupID) {
	for _, id := range slices.Sorted(maps.Keys(v.goals)) {
		if v.Leadership(id).Node != NoNode || v.IsElecting(id) {
			groups = append(groups, id)
		}
	}
	return groups
}

// IsReady reports whether this broker serves clients, has a disk that responds, and has caught up.
func (v *View) IsReady() bool {
	self := v.Broker(v.Self)
	return self != nil && self.Serves && len(v.CatchingUp()) == 0
}

// OutOfSync returns the sorted Raft groups in which this broker is a member that the others cannot
// rely on now. Unlike CatchingUp, it also reports a broker that falls behind or is cut off later.
func (v *View) OutOfSync() (groups []metadata.ReplicaGroupID) {
	for _, g := range v.Image.ReplicaGroups() {
		_, isMember := g.MemberOn(v.Self)
		if isMember && !slices.Contains(g.Demoting, v.Self) && v.isBehindIn(g) {
			groups = append(groups, g.ID)
		}
	}
	return groups
}

// isBehindIn reports whether this broker is missing from the ISR of g, or cannot hear the brokers
// that would tell it so. An election among reachable brokers does not count.
func (v *View) isBehindIn(g *metadata.ReplicaGroup) bool {
	l := v.Leadership(g.ID)
	if l.IsConfirmed {
		return !slices.Contains(l.InSync, v.Self)
	}
	return !v.IsMajorityAlive(g) || l.Node != NoNode && !v.IsAlive(l.Node)
}
