package consumer

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/log/base/invariant"
)

// Group is one consumer group. It is not safe for concurrent use.
//
// Whenever a method returns records, even for a rejected request, the caller must append them and
// report the outcome to CompleteWrite. It must not call CompleteWrite if there are no records.
type Group struct {
	o  *Options
	id string

	epoch int32 // increases with every change that needs a new target assignment
	// targetEpoch is the epoch of the target assignment. It is below epoch while the targets are
	// stale.
	targetEpoch int32
	// mustCheckTargets means that the preferred assignor may not agree with the current epoch's
	// targets. An assignor leaves its own result unchanged, so a needless check moves nothing.
	mustCheckTargets bool
	// topicsHash is a hash of the subscriptions and their topics in the current group epoch.
	// topicsVersion is the topic metadata version for which the hash is valid, or 0 if it must be
	// recomputed.
	topicsHash    int64
	topicsVersion int64

	members       map[string]*member       // by member ID
	static        map[string]*member       // static members by instance ID
	subscriptions map[string]*subscription // by subscriptionKey
	// owners maps each owned partition to its owner. All other partitions are free.
	owners map[partition]ownership

	// changes and epochChanged collect the records of the current operation. See takeRecords.
	changes      []Record
	epochChanged bool
	writes       writes

	// memberBytes and subscriptionBytes are the memory used by all members and all subscriptions.
	memberBytes, subscriptionBytes int64
}

type partition struct {
	topic assignor.TopicID
	index int32
}

// ownership records the owner of a partition, and the member epoch in which it received the
// partition.
type ownership struct {
	member *member
	since  int32
}

// NewGroup returns an empty group. The group retains o, so the caller must not modify it.
func NewGroup(id string, o *Options) *Group {
	return &Group{
		o: o, id: id,
		members:       make(map[string]*member),
		static:        make(map[string]*member),
		subscriptions: make(map[string]*subscription),
		owners:        make(map[partition]ownership),
		writes:        writes{removed: make(map[string]struct{})},
	}
}

// Configure replaces the group's options. They apply from each member's next heartbeat.
func (g *Group) Configure(o *Options) { g.o = o }

// Epoch returns the group's epoch.
func (g *Group) Epoch() int32 { return g.epoch }

// TargetEpoch returns the epoch of the target assignment, which is the highest possible member
// epoch.
func (g *Group) TargetEpoch() int32 { return g.targetEpoch }

// Size returns the number of members, including static members that have left temporarily.
func (g *Group) Size() int { return len(g.members) }

// sorted returns the members in ID order, so that results do not depend on map iteration order.
func (g *Group) sorted() []*member {
	return slices.SortedFunc(maps.Values(g.members), func(a, b *member) int {
		return cmp.Compare(a.id, b.id)
	})
}

// add adds a member. No other member may own its partitions.
func (g *Group) add(m *member) {
	g.members[m.id] = m
	if m.instanceID != "" {
		g.static[m.instanceID] = m
	}
	g.updateOwners(m, nil, m.held())
	m.bytes = 0 // m may be a copy of a member that was already counted
	g.updateSize(m)
}

// remove removes a member and frees its partitions.
func (g *Group) remove(m *member) {
	delete(g.members, m.id)
	if g.static[m.instanceID] == m {
		delete(g.static, m.instanceID)
	}
	g.updateOwners(m, m.held(), nil)
	g.unsubscribe(m)
	g.memberBytes -= m.bytes
	g.storeRemoval(m.id)
}

// updateOwners updates g.owners when the partitions of m change from before to now.
func (g *Group) updateOwners(m *member, before, now assignor.Assignment) {
	for topic, p := range before.Minus(now).All() {
		delete(g.owners, partition{topic, p})
	}
	for topic, p := range now.Minus(before).All() {
		at := partition{topic, p}
		other := g.owners[at].member
		invariant.Check(other == nil,
			"group %q: partition %d of %x is assigned to %q while %q still owns it",
			g.id, p, topic, m.id, nameOf(other))
		g.owners[at] = ownership{m, m.epoch}
	}
}

func nameOf(m *member) string {
	if m == nil {
		return ""
	}
	return m.id
}

// fence removes a member that has left or timed out. Its partitions are reassigned on the next
// heartbeat of any other member.
func (g *Group) fence(m *member) {
	g.remove(m)
	g.raiseEpoch()
	if len(g.members) == 0 { // there is nothing to assign
		g.targetEpoch = g.epoch
		g.storeTargetEpoch()
	}
}

// raiseEpoch starts a new group epoch after a change of members or subscriptions. It also
// invalidates topicsHash.
func (g *Group) raiseEpoch() {
	g.epoch++
	g.epochChanged = true
	g.topicsVersion = 0
}

// NextDeadline returns when Tick must next be called, or the zero time if there is no deadline.
func (g *Group) NextDeadline() time.Time {
	var next time.Time
	for _, m := range g.members {
		for _, at := range []time.Time{m.deadline, m.revokeBy, m.rejoinBy} {
			if !at.IsZero() && (next.IsZero() || at.Before(next)) {
				next = at
			}
		}
	}
	return next
}

// Removal describes a member that was removed after a timeout.
type Removal struct {
	MemberID string
	// Late is true for a rebalance timeout and false for a session timeout.
	Late bool
}

// Tick removes and returns the members that have timed out. After a failed write it also returns a
// snapshot to store. It may be called at any time.
func (g *Group) Tick(now time.Time) (removed []Removal, changes []Record) {
	for _, m := range g.sorted() {
		expired, late := isDue(m.deadline, now), isDue(m.revokeBy, now) || isDue(m.rejoinBy, now)
		if expired || late {
			g.fence(m)
			removed = append(removed, Removal{m.id, !expired})
		}
	}
	return removed, g.takeRecords()
}

func isDue(deadline, now time.Time) bool { return !deadline.IsZero() && !deadline.After(now) }
