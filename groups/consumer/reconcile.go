package consumer

import (
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
)

// reconcile moves a member one step towards its target assignment. owned lists the partitions that
// the member reports, or is nil if the heartbeat omitted them.
//
// The member first revokes the partitions outside its target. A partition counts as revoked as soon
// as the member does not report it. The member then enters the target epoch and receives the target
// partitions that are free. This follows Kafka's CurrentAssignmentBuilder.java, except that each
// revoked partition becomes free at once, without waiting for the others.
func (g *Group) reconcile(at Moment, m *member, owned []assignor.TopicPartitions) {
	if m.state == stateStable && m.epoch == g.targetEpoch {
		return
	}
	assigned := m.assigned.Intersect(m.target)
	newlyRevoked := m.assigned.Minus(assigned)
	revoking := m.revoking.Union(newlyRevoked)
	if owned != nil {
		revoking = revoking.Intersect(assignor.NewAssignment(owned))
	}
	before := *m
	if len(revoking) > 0 {
		if m.state != stateUnrevoked || len(newlyRevoked) > 0 {
			m.revokeBy = at.Now.Add(m.rebalanceTimeout)
		}
		m.state = stateUnrevoked
		g.setCurrent(m, assigned, revoking)
	} else {
		g.setCurrent(m, assigned, nil)
		missing := m.target.Minus(assigned)
		free := missing.Filter(func(topic assignor.TopicID, p int32) bool {
			return g.owners[partition{topic, p}].member == nil
		})
		m.state = stateStable
		if free.Count() < missing.Count() {
			m.state = stateUnreleased
		}
		m.enter(g.targetEpoch)
		g.setCurrent(m, assigned.Union(free), nil)
	}
	if m.epoch != before.epoch || m.state != before.state || !m.assigned.Equal(before.assigned) ||
		!m.revoking.Equal(before.revoking) {
		g.storeCurrent(m)
	}
}

// setCurrent sets the member's current assignment and updates the partition owners.
func (g *Group) setCurrent(m *member, assigned, revoking assignor.Assignment) {
	before := m.held()
	m.assigned, m.revoking = assigned, revoking
	g.updateOwners(m, before, m.held())
	if len(revoking) == 0 {
		m.revokeBy = time.Time{}
	}
}
