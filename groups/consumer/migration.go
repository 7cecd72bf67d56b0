package consumer

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/assignor"
)

// ClassicMember describes a classic member for an upgrade or a downgrade.
type ClassicMember struct {
	ClassicJoin
	// Subscription is the member's metadata for the group's selected protocol.
	Subscription []byte
	Assignment   []byte
}

// standardAssignors are the assignors that client libraries include. Their members work without the
// user data of an assignment, but may get some: librdkafka copies it from each subscription.
var standardAssignors = []string{"range", "roundrobin", "sticky", "cooperative-sticky"}

// Upgrade builds a consumer group from a stable classic group. All members keep their assignments.
// The next operation returns a full snapshot to store. protocol is the classic group's assignor.
// Upgrade fails if the server could not take that assignor's place.
func Upgrade(
	id string, o *Options, at Moment, generation int32, protocol string, members []ClassicMember,
) (*Group, error) {
	g := NewGroup(id, o)
	g.epoch, g.targetEpoch = generation, generation
	g.writes.needsSnapshot = true
	for i := range members {
		r := &members[i]
		subscription, err := readSubscription(r.Protocols)
		if err != nil {
			return nil, err
		}
		assigned, err := readClassicAssignment(at.Topics, protocol, r.Assignment)
		if err != nil {
			return nil, fmt.Errorf("assignment of member %s: %w", r.MemberID, err)
		}
		m := &member{
			id: r.MemberID, epoch: generation, previousEpoch: generation,
			target: assigned, assigned: assigned, deadline: at.Now.Add(r.Session),
		}
		m.instanceID = OrEmpty(r.InstanceID)
		if !g.isFree(assigned) {
			return nil, fmt.Errorf("the leader assigned a partition of member %s to another member too: %w",
				r.MemberID, ErrInconsistentProtocol)
		}
		g.add(m)
		g.updateClassic(m, &r.ClassicJoin, subscription)
	}
	return g, nil
}

func (g *Group) isFree(a assignor.Assignment) bool {
	for topic, p := range a.All() {
		if g.owners[partition{topic, p}].member != nil {
			return false
		}
	}
	return true
}

func readClassicAssignment(
	topics Topics, protocol string, raw []byte,
) (assignor.Assignment, error) {
	if len(raw) == 0 {
		return nil, nil // the leader assigned nothing
	}
	if listed, _ := listLengths(raw); listed > ClassicTopicsMax {
		return nil, fmt.Errorf("the assignment lists more than %d topics: %w", ClassicTopicsMax,
			ErrInconsistentProtocol)
	}
	a := kmsg.NewConsumerMemberAssignment()
	if err := a.ReadFrom(raw); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrInconsistentProtocol, err)
	}
	if len(a.UserData) > 0 && !slices.Contains(standardAssignors, protocol) {
		return nil, fmt.Errorf("the assignor %q adds user data, which the server cannot produce",
			brief(protocol))
	}
	var list []assignor.TopicPartitions
	for _, t := range a.Topics {
		if topic, ok := topics.Topic(t.Topic); ok {
			list = append(list, assignor.TopicPartitions{Topic: topic.ID, Partitions: t.Partitions})
		}
	}
	return assignor.NewAssignment(list), nil
}

// IsClassic reports whether the group has members and all use the classic protocol, so that it can
// be downgraded.
func (g *Group) IsClassic() bool {
	for _, m := range g.members {
		if m.classic == nil {
			return false
		}
	}
	return len(g.members) > 0
}

// Downgrade returns the protocol and the members for a classic group, and the tombstones of this
// group. The caller must store the tombstones together with the classic group's record. This group
// stays in use until they are durable. If it changes in the meantime, that operation writes a full
// snapshot, which undoes the downgrade.
func (g *Group) Downgrade(topics Topics) (protocol string, members []ClassicMember, end []Record) {
	sorted := g.sorted()
	for _, p := range sorted[0].classic.protocols {
		if g.supported(p.Name, "") {
			protocol = p.Name
			break
		}
	}
	for _, m := range sorted {
		member := ClassicMember{
			MemberID: m.id, InstanceID: OrNull(m.instanceID),
			Session: m.classic.session, Rebalance: m.rebalanceTimeout,
			Protocols: m.classic.protocols, ClientID: m.clientID, ClientHost: m.clientHost,
			Assignment: m.classicAssignment(topics),
		}
		for _, p := range m.classic.protocols {
			if p.Name == protocol {
				member.Subscription = p.Metadata
			}
		}
		members = append(members, member)
		g.writes.removed[m.id] = struct{}{}
	}
	end = g.Delete()
	g.writes.needsSnapshot = true
	return protocol, members, end
}

// session returns the member's session timeout.
func (m *member) session(o *Options) time.Duration {
	if m.classic != nil {
		return m.classic.session
	}
	return o.SessionTimeout
}
