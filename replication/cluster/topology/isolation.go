package topology

import (
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// isolationTicks is how long a broker must be out of contact before it counts as isolated. It lets
// a broker that was paused read the heartbeats that are waiting.
const isolationTicks Ticks = 20

// IsIsolated reports whether this broker has lost contact with the metadata quorum for some
// seconds, so that its clients should try another broker. It cannot tell whether it is cut off or
// the others are down, and the Raft groups that it still reaches may work.
func (v *View) IsIsolated() bool { return v.madeAt-v.contactAt >= isolationTicks }

// trackContact records when this broker was last in contact with the quorum. older may be nil.
func (v *View) trackContact(older *View) {
	v.contactAt = v.madeAt
	if older != nil && !v.hasContact() {
		v.contactAt = older.contactAt
	}
}

// hasContact reports whether this broker hears a majority of the metadata voters, or one that has a
// leader. A learner's report does not count, because a learner never forgets its last leader.
func (v *View) hasContact() bool {
	voters := v.Image.ReplicaGroup(metadata.MetadataGroup)
	if voters == nil || v.IsMajorityAlive(voters) {
		return true
	}
	controller := v.Leadership(voters.ID)
	follows := func(node int32) bool {
		return v.IsAlive(node) && v.memberState(node, voters.ID).Leader == controller.Node
	}
	return controller.IsConfirmed ||
		controller.Node != NoNode && slices.ContainsFunc(voters.Nodes(), follows)
}

// LeadsAny reports whether clients can write to some Raft group at this broker.
func (v *View) LeadsAny() bool {
	return slices.ContainsFunc(v.Image.ReplicaGroups(), func(g *metadata.ReplicaGroup) bool {
		leader, _ := v.Writable(g.ID)
		return leader == v.Self
	})
}
