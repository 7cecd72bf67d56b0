package consumer

import (
	"bytes"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/assignor"
)

// This file serves the classic members of a consumer group, which exist during a rolling migration.
// They use JoinGroup, SyncGroup and Heartbeat, but the server computes their assignments and none
// of them is the leader. A classic member's generation is its member epoch. It is told to rejoin
// whenever its assignment changes. See classicGroupJoinToConsumerGroup and the related methods in
// Kafka's GroupMetadataManager.java.

// Protocol is an assignor that a classic member supports. Metadata is the encoded consumer
// subscription. All protocols of a member are assumed to carry the same subscription.
type Protocol struct {
	Name     string
	Metadata []byte
}

// classicProfile holds the settings that only classic members have. It is immutable.
type classicProfile struct {
	session   time.Duration
	protocols []Protocol
}

func (p *classicProfile) equal(o *classicProfile) bool {
	return o != nil && p.session == o.session &&
		slices.EqualFunc(p.protocols, o.protocols, func(a, b Protocol) bool {
			return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata)
		})
}

// ClassicJoin is a JoinGroup request. The group retains the Protocols slice.
type ClassicJoin struct {
	MemberID string // never empty
	// IsNew means that this is the first join with the member ID. A new static member replaces the
	// previous member with its instance ID.
	IsNew                bool
	InstanceID           *string
	Session, Rebalance   time.Duration
	Protocols            []Protocol
	ClientID, ClientHost string
}

// ClassicJoined is the response to a ClassicJoin.
type ClassicJoined struct {
	Err      error
	MemberID string
	Epoch    int32
	Protocol string
}

// JoinClassic handles JoinGroup. It never waits for other members.
func (g *Group) JoinClassic(at Moment, r *ClassicJoin) (ClassicJoined, []Record) {
	joined := ClassicJoined{MemberID: r.MemberID}
	subscription, err := readSubscription(r.Protocols)
	if err == nil {
		err = g.checkProtocols(r.MemberID, r.Protocols)
	}
	var m *member
	if err == nil {
		m, err = g.findClassic(r)
	}
	if err != nil {
		joined.Err = err
		return joined, g.takeRecords()
	}
	m.deadline = at.Now.Add(r.Session)
	if r.IsNew {
		m.deadline = at.Now.Add(min(r.Session, InitialSessionMax))
	}
	m.rejoinBy = at.Now.Add(r.Rebalance)
	g.updateClassic(m, r, subscription)
	g.updateTargets(at)
	g.reconcile(at, m, ownedOf(at.Topics, subscription))
	joined.Epoch, joined.Protocol = m.epoch, r.Protocols[0].Name
	return joined, g.takeRecords()
}

// ClassicTopicsMax limits the topics that are decoded from a classic member's subscription or
// assignment. A topic needs up to 40 times as much memory as its bytes on the wire.
const ClassicTopicsMax = 1 << 19

// listLengths returns the lengths that a subscription announces for its lists, which kmsg allocates
// before it reads them. An assignment starts with its topics too.
func listLengths(subscription []byte) (topics, owned int32) {
	b := kbin.Reader{Src: subscription}
	version := b.Int16()
	if topics = b.ArrayLen(); version < 1 {
		return topics, 0
	}
	for i := int32(0); i < topics && b.Ok(); i++ {
		b.UnsafeString()
	}
	b.NullableBytes() // user data
	return topics, b.ArrayLen()
}

func readSubscription(protocols []Protocol) (*kmsg.ConsumerMemberMetadata, error) {
	if len(protocols) == 0 {
		return nil, fmt.Errorf("the member lists no protocols: %w", ErrInconsistentProtocol)
	}
	if topics, owned := listLengths(protocols[0].Metadata); max(topics, owned) > ClassicTopicsMax {
		return nil, fmt.Errorf("subscription for %s lists more than %d topics: %w",
			protocols[0].Name, ClassicTopicsMax, ErrInconsistentProtocol)
	}
	s := kmsg.NewConsumerMemberMetadata()
	if err := s.ReadFrom(protocols[0].Metadata); err != nil {
		return nil, fmt.Errorf("subscription for %s: %w: %w",
			protocols[0].Name, ErrInconsistentProtocol, err)
	}
	return &s, nil
}

// checkProtocols requires a protocol that all classic members support, because they need one after
// a downgrade.
func (g *Group) checkProtocols(memberID string, protocols []Protocol) error {
	for _, p := range protocols {
		if g.supported(p.Name, memberID) {
			return nil
		}
	}
	return reject(ErrInconsistentProtocol, "Member %s's protocols are not supported.", memberID)
}

// supported reports whether all classic members, other than the member except, support the
// protocol.
func (g *Group) supported(protocol, except string) bool {
	for _, m := range g.members {
		if m.classic != nil && m.id != except &&
			!slices.ContainsFunc(m.classic.protocols, func(p Protocol) bool { return p.Name == protocol }) {
			return false
		}
	}
	return true
}

// findClassic returns or creates the joining member. Unlike Kafka, it rejects an unknown member
// that is not new. That member was removed, and must learn that it has lost its partitions before
// it joins again.
func (g *Group) findClassic(r *ClassicJoin) (*member, error) {
	if r.InstanceID != nil {
		owner := g.static[*r.InstanceID]
		if !r.IsNew {
			return g.validateMember(r.MemberID, r.InstanceID)
		}
		if owner != nil {
			return g.replace(owner, r.MemberID), nil
		}
	}
	if m := g.members[r.MemberID]; m != nil {
		return m, nil
	}
	if !r.IsNew {
		return g.validateMember(r.MemberID, nil)
	}
	return g.addNew(r.MemberID, r.InstanceID)
}

func (g *Group) updateClassic(m *member, r *ClassicJoin, s *kmsg.ConsumerMemberMetadata) {
	before := m.profile
	m.rackID, m.assignor = OrEmpty(s.Rack), ""
	m.clientID, m.clientHost = r.ClientID, r.ClientHost
	m.rebalanceTimeout = r.Rebalance
	classic := &classicProfile{session: r.Session, protocols: r.Protocols}
	if !classic.equal(m.classic) {
		m.classic = classic
	}
	g.subscribe(m, s.Topics, "")
	g.profileUpdated(m, before)
}

// ownedOf returns the partitions that a joining member still owns. With eager assignors there are
// none, because the member revokes them all before it joins.
func ownedOf(topics Topics, s *kmsg.ConsumerMemberMetadata) []assignor.TopicPartitions {
	owned := make([]assignor.TopicPartitions, 0, len(s.OwnedPartitions))
	for i := range s.OwnedPartitions {
		if t, ok := topics.Topic(s.OwnedPartitions[i].Topic); ok {
			owned = append(owned, assignor.TopicPartitions{
				Topic: t.ID, Partitions: s.OwnedPartitions[i].Partitions,
			})
		}
	}
	return owned
}

// SyncClassic handles SyncGroup and returns the member's encoded assignment. It produces no
// records.
func (g *Group) SyncClassic(
	at Moment, memberID string, instanceID *string, epoch int32,
) ([]byte, error) {
	m, err := g.checkClassic(memberID, instanceID, epoch)
	if err != nil {
		return nil, err
	}
	if m.epoch < g.epoch && m.state != stateUnrevoked {
		g.awaitJoin(at.Now, m)
		return nil, ErrRebalanceInProgress
	}
	m.deadline, m.rejoinBy = at.Now.Add(m.classic.session), time.Time{}
	return m.classicAssignment(at.Topics), nil
}

func (m *member) classicAssignment(topics Topics) []byte {
	a := kmsg.NewConsumerMemberAssignment()
	for _, t := range m.assigned {
		if name, ok := topics.Name(t.Topic); ok {
			topic := kmsg.NewConsumerMemberAssignmentTopic()
			topic.Topic, topic.Partitions = name, t.Partitions
			a.Topics = append(a.Topics, topic)
		}
	}
	return a.AppendTo(nil)
}

// HeartbeatClassic extends a classic member's session. It produces no records.
func (g *Group) HeartbeatClassic(
	now time.Time, memberID string, instanceID *string, epoch int32,
) error {
	m, err := g.checkClassic(memberID, instanceID, epoch)
	if err != nil {
		return err
	}
	m.deadline = now.Add(m.classic.session)
	if !g.mustJoinAgain(m) {
		return nil
	}
	g.awaitJoin(now, m)
	return ErrRebalanceInProgress
}

// mustJoinAgain reports whether a classic member has to rejoin: there is a new group epoch, the
// member must revoke partitions, or all partitions that it was waiting for are free.
func (g *Group) mustJoinAgain(m *member) bool {
	if m.epoch < g.epoch || m.state == stateUnrevoked {
		return true
	}
	if m.state != stateUnreleased {
		return false
	}
	for topic, p := range m.target.Minus(m.assigned).All() {
		if g.owners[partition{topic, p}].member != nil {
			return false
		}
	}
	return true
}

func (g *Group) awaitJoin(now time.Time, m *member) {
	if m.rejoinBy.IsZero() {
		m.rejoinBy = now.Add(m.rebalanceTimeout)
	}
}

// ClassicLeave identifies a leaving member by member ID, instance ID or both.
type ClassicLeave struct {
	MemberID   string
	InstanceID *string
}

// LeaveClassic handles LeaveGroup and returns one result per member. Administrators also use it to
// remove members of either protocol, possibly by instance ID alone.
func (g *Group) LeaveClassic(members ...ClassicLeave) ([]error, []Record) {
	errs := make([]error, len(members))
	for i, l := range members {
		if l.MemberID == "" && l.InstanceID != nil && g.static[*l.InstanceID] != nil {
			l.MemberID = g.static[*l.InstanceID].id
		}
		m, err := g.validateMember(l.MemberID, l.InstanceID)
		errs[i] = err
		if err == nil {
			g.fence(m)
		}
	}
	return errs, g.takeRecords()
}

func (g *Group) checkClassic(memberID string, instanceID *string, epoch int32) (*member, error) {
	m, err := g.validateMember(memberID, instanceID)
	switch {
	case err != nil:
		return nil, err
	case m.classic == nil:
		return nil, reject(ErrUnknownMember, "Member %s does not use the classic protocol.", memberID)
	case m.epoch != epoch:
		return nil, reject(ErrIllegalGeneration, "The request generation id %d is not equal to the "+
			"member epoch %d of member %s.", epoch, m.epoch, memberID)
	}
	return m, nil
}
