package consumer

import (
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
)

// memberState is a member's progress towards its target assignment. The numeric values are stored,
// and match Kafka's MemberState.java.
type memberState int8

const (
	// stateStable means that the member owns its whole target.
	stateStable memberState = 0
	// stateUnrevoked means that the member must still revoke partitions, and stays in its old epoch.
	stateUnrevoked memberState = 1
	// stateUnreleased means that the member is in the target epoch, but other members still own some
	// of its target partitions.
	stateUnreleased memberState = 2
)

// member is one consumer in a Group.
type member struct {
	id string
	profile

	epoch int32
	// previousEpoch is also accepted, in case the member missed the response with its current epoch.
	previousEpoch int32
	state         memberState
	target        assignor.Assignment
	// assigned holds the partitions given to the member. revoking holds those that it was told to
	// revoke and may still own. The two sets are disjoint.
	assigned, revoking assignor.Assignment

	deadline time.Time // when the session expires
	revokeBy time.Time // deadline for revoking, or zero
	rejoinBy time.Time // deadline for a classic member's JoinGroup or SyncGroup, or zero

	bytes int64 // memory usage; see Group.updateSize
}

// profile holds the settings that a member reports. It is stored whenever it changes.
type profile struct {
	instanceID, rackID   string // empty for none
	clientID, clientHost string
	assignor             string // empty for no preference
	rebalanceTimeout     time.Duration
	subscription         *subscription   // nil only during the member's creation
	classic              *classicProfile // nil if the member uses the consumer protocol
}

// isAway reports whether a static member has left temporarily.
func (m *member) isAway() bool { return m.epoch == StaticLeaveEpoch }

// held returns the partitions that the member may own, which cannot be given to another member.
func (m *member) held() assignor.Assignment { return m.assigned.Union(m.revoking) }

// enter moves the member to an epoch.
func (m *member) enter(epoch int32) {
	if m.epoch != epoch {
		m.previousEpoch, m.epoch = m.epoch, epoch
	}
}

// checkEpoch validates the epoch of a heartbeat. The previous epoch is accepted too, because a
// response may have been lost, provided that the member owns only assigned partitions (Kafka's
// throwIfConsumerGroupMemberEpochIsInvalid).
func (m *member) checkEpoch(r *HeartbeatRequest) error {
	if r.MemberEpoch == m.epoch {
		return nil
	}
	if r.MemberEpoch == m.previousEpoch && r.Owned != nil &&
		len(assignor.NewAssignment(r.Owned).Minus(m.assigned)) == 0 {
		return nil
	}
	return reject(ErrFencedMemberEpoch, "The member is in epoch %d, not in %d. It must give up all "+
		"its partitions and rejoin.", m.epoch, r.MemberEpoch)
}

// update copies the fields that the request sets, except for the subscription.
func (p *profile) update(r *HeartbeatRequest) {
	for _, field := range []struct {
		own *string
		new *string
	}{
		{&p.instanceID, r.InstanceID},
		{&p.rackID, r.RackID},
		{&p.assignor, r.Assignor},
		{&p.clientID, &r.ClientID},
		{&p.clientHost, &r.ClientHost},
	} {
		if field.new != nil {
			*field.own = *field.new
		}
	}
	if r.RebalanceTimeout >= 0 {
		p.rebalanceTimeout = r.RebalanceTimeout
	}
}
