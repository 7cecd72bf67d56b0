package consumer

import (
	"iter"

	"github.com/chronosdb/chronosdb/groups/assignor"
)

// State is the state of a consumer group.
type State string

// The states, by the names that Kafka shows.
const (
	StateEmpty       State = "Empty"
	StateAssigning   State = "Assigning"   // the target assignment is stale
	StateReconciling State = "Reconciling" // some members have not reached their targets
	StateStable      State = "Stable"
)

// State returns the state of the group.
func (g *Group) State() State {
	switch {
	case len(g.members) == 0:
		return StateEmpty
	case g.epoch > g.targetEpoch:
		return StateAssigning
	}
	for _, m := range g.members {
		if m.state != stateStable || m.epoch != g.targetEpoch {
			return StateReconciling
		}
	}
	return StateStable
}

// Description describes a group for ConsumerGroupDescribe.
type Description struct {
	State                  State
	Epoch, AssignmentEpoch int32
	Assignor               string
	Members                []MemberDescription // sorted by ID
}

// MemberDescription is one member of a Description. An empty string means that the field is not
// set.
type MemberDescription struct {
	MemberID, InstanceID, RackID string
	// IsClassic means that the member uses the classic protocol.
	IsClassic            bool
	MemberEpoch          int32
	ClientID, ClientHost string
	TopicNames           []string
	TopicRegex           string
	// Assignment holds the partitions that the member owns, including those that it is revoking.
	// TargetAssignment holds the partitions that it should own.
	Assignment, TargetAssignment assignor.Assignment
}

// Describe returns a description of the group. The caller must not modify its slices.
func (g *Group) Describe() Description {
	d := Description{
		State: g.State(), Epoch: g.epoch, AssignmentEpoch: g.targetEpoch,
		Assignor: g.preferredAssignor(),
	}
	for _, m := range g.sorted() {
		d.Members = append(d.Members, MemberDescription{
			MemberID: m.id, InstanceID: m.instanceID, RackID: m.rackID, MemberEpoch: m.epoch,
			IsClassic: m.classic != nil,
			ClientID:  m.clientID, ClientHost: m.clientHost,
			TopicNames: m.subscription.names, TopicRegex: m.subscription.regex,
			Assignment: m.held(), TargetAssignment: m.target,
		})
	}
	return d
}

// IsSubscribed reports whether any member subscribes to the topic, by name or by regular
// expression.
func (g *Group) IsSubscribed(topics Topics, topic string) bool {
	for _, s := range g.subscriptions {
		if s.includes(topics, topic) {
			return true
		}
	}
	return false
}

// Commit describes the sender and the partitions of an offset commit.
type Commit struct {
	MemberID   string
	Epoch      int32
	InstanceID *string
	// IsOld means that the OffsetCommit version has no member epochs. Only classic members may use
	// such versions. It is false for transactional commits.
	IsOld      bool
	Partitions iter.Seq2[assignor.TopicID, int32]
}

// CheckCommit validates the sender of an offset commit. A member may commit in its current epoch.
// It may also use an older epoch for partitions that it has owned since that epoch (KIP-1251). A
// client without an epoch may commit only to an empty group. See validateOffsetCommit in Kafka's
// ConsumerGroup.java.
func (g *Group) CheckCommit(c *Commit) error {
	if c.Epoch < 0 && len(g.members) == 0 {
		return nil
	}
	m, err := g.validateMember(c.MemberID, c.InstanceID)
	switch {
	case err != nil:
		return err
	case c.IsOld && m.classic == nil:
		return reject(ErrUnsupportedVersion, "Member %s has to commit offsets with version 9 of "+
			"OffsetCommit or a later one.", c.MemberID)
	case m.classic == nil && c.Epoch > JoinEpoch && c.Epoch < m.epoch && g.hasHeld(m, c):
		return nil
	default:
		return m.checkOffsets(c.Epoch)
	}
}

// hasHeld reports whether the member has owned all partitions of the commit since the commit's
// epoch.
func (g *Group) hasHeld(m *member, c *Commit) bool {
	for topic, p := range c.Partitions {
		if h := g.owners[partition{topic, p}]; h.member != m || h.since > c.Epoch {
			return false
		}
	}
	return true
}

// CheckFetch validates the sender of an OffsetFetch. A request without a member ID, as in older
// versions, is always allowed (validateOffsetFetch in Kafka's ConsumerGroup.java).
func (g *Group) CheckFetch(memberID *string, epoch int32) error {
	if memberID == nil {
		return nil
	}
	m, err := g.validateMember(*memberID, nil)
	if err != nil {
		return err
	}
	return m.checkOffsets(epoch)
}

// checkOffsets returns an error unless an offset request carries the member's current epoch.
func (m *member) checkOffsets(epoch int32) error {
	switch {
	case epoch == m.epoch:
		return nil
	case m.classic != nil:
		return reject(ErrIllegalGeneration, "The member is in epoch %d, not in %d.", m.epoch, epoch)
	default:
		return reject(ErrStaleMemberEpoch, "The member is in epoch %d, not in %d.", m.epoch, epoch)
	}
}
