package consumer

import (
	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/memory"
)

// Bytes returns the group's memory usage. It takes constant time, because every change of a member
// or a subscription updates the sums.
func (g *Group) Bytes() int64 {
	return memory.ConsumerGroup + g.memberBytes + g.subscriptionBytes +
		memory.Map(len(g.owners), memory.HeldPartition) +
		int64(len(g.writes.removed))*memory.PendingMember
}

// MemberBytes returns the memory of a member, found by member ID or else by instance ID. It returns
// 0 for an unknown member.
func (g *Group) MemberBytes(memberID string, instanceID *string) int64 {
	m := g.members[memberID]
	if m == nil && instanceID != nil {
		m = g.static[*instanceID]
	}
	if m == nil {
		return 0
	}
	return m.bytes + m.subscription.bytes
}

// Bytes estimates the memory of a member that joins with this request.
func (r *HeartbeatRequest) Bytes() int64 { return memory.ConsumerMember + int64(r.bytes()) }

// updateSize updates memberBytes after m has changed.
func (g *Group) updateSize(m *member) {
	g.memberBytes -= m.bytes
	m.bytes = m.size()
	g.memberBytes += m.bytes
}

func (m *member) size() int64 {
	n := int64(memory.ConsumerMember)
	for _, text := range []string{
		m.id, m.instanceID, m.rackID, m.clientID, m.clientHost, m.assignor,
	} {
		n += memory.Text(len(text))
	}
	if m.classic != nil {
		for _, p := range m.classic.protocols {
			n += memory.Text(len(p.Name)) + memory.Text(len(p.Metadata))
		}
	}
	for _, a := range []assignor.Assignment{m.target, m.assigned, m.revoking} {
		for _, t := range a {
			n += memory.AssignedTopic + int64(len(t.Partitions))*memory.AssignedPartition
		}
	}
	return n
}

func (s *subscription) size() int64 {
	return memory.Subscription + s.bytes + int64(len(s.topics))*memory.SubscribedTopic
}

// subscriptionBytes returns the memory of a subscription's strings. They count twice, because the
// map key repeats them.
func subscriptionBytes(names []string, regex string) int64 {
	n := 2 * int64(len(regex))
	for _, name := range names {
		n += memory.Text(len(name)) + int64(len(name))
	}
	return n
}
