package group

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
)

// These are the types of groups, as ListGroups names them.
const Classic, Consumer, Share = "classic", "consumer", "share"

// ErrShareGroup reports that an ID belongs to a share group.
var ErrShareGroup = service.Codef(kerr.GroupIDNotFound, "the group is a share group")

// Group is a consumer group of either protocol. If Err is set, only ID is valid.
type Group struct {
	ID, Type, State        string
	ProtocolType, Protocol string
	Members                []*Member
	Err                    error
	// Measure sets these fields. Lag leaves out UnknownLags partitions.
	Partitions  []Partition
	Lag         int64
	UnknownLags int

	topics    map[string]bool
	committed map[partitionID]commit
}

// Member is a member of a group. Measure counts its partitions and their lag.
type Member struct {
	ID, ClientID, Host string
	InstanceID         *string
	Partitions         int
	Lag                int64

	assigned []kmsg.ConsumerMemberAssignmentTopic
}

type partitionID struct {
	topic string
	index int32
}

type commit struct {
	offset *int64
	err    error
}

// Topics returns the sorted topics in which the group has offsets or that its members consume.
// Clients write a classic group's assignment, so the topics need not exist.
func (g *Group) Topics() []string { return slices.Sorted(maps.Keys(g.topics)) }

// reading holds the groups of one call of Read.
type reading struct {
	coordinator kmsg.Requestor
	// open has the groups for which the current request has had no response.
	open map[string]*Group
}

// Read returns the members and committed offsets of groups, sorted by ID. It fails only if a
// request gets no response for any group.
func Read(ctx context.Context, coordinator kmsg.Requestor, ids ...string) (all []*Group, _ error) {
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		all = append(all, &Group{ID: id, topics: map[string]bool{}, committed: map[partitionID]commit{}})
	}
	r := &reading{coordinator: coordinator}
	// Each kind of description says GROUP_ID_NOT_FOUND for the other kind of group. The classic one
	// comes first, because older versions of Apache Kafka have no other.
	for _, step := range []struct {
		after error
		send  func(context.Context, []string) error
	}{{nil, r.classic}, {kerr.GroupIDNotFound, r.consumers}, {nil, r.offsets}} {
		r.open = map[string]*Group{}
		for _, g := range all {
			if errors.Is(g.Err, step.after) {
				r.open[g.ID] = g
			}
		}
		if len(r.open) == 0 {
			continue
		}
		err := cmp.Or[error](step.send(ctx, slices.Sorted(maps.Keys(r.open))), kerr.UnknownServerError)
		if len(r.open) == len(all) {
			return nil, err
		}
		for _, g := range r.open {
			g.Err = err
		}
	}
	return all, nil
}

// answered records the error code of a group's response, and returns the group if there is none.
func (r *reading) answered(id string, code int16, message *string) *Group {
	g := r.open[id]
	if g == nil {
		return nil
	}
	delete(r.open, id)
	g.Err = service.ErrorOf(code, message)
	if g.Err != nil {
		return nil
	}
	return g
}

func (r *reading) classic(ctx context.Context, ids []string) error {
	response, err := (&kmsg.DescribeGroupsRequest{Groups: ids}).RequestWith(ctx, r.coordinator)
	if response == nil { // A client that asks several coordinators may return a part, and an error.
		return err
	}
	for _, from := range response.Groups {
		g := r.answered(from.Group, from.ErrorCode, from.ErrorMessage)
		if g == nil {
			continue
		}
		g.Type, g.State = Classic, from.State
		g.ProtocolType, g.Protocol = from.ProtocolType, from.Protocol
		for _, m := range from.Members {
			member := g.addMember(m.MemberID, m.InstanceID, m.ClientID, m.ClientHost)
			if g.ProtocolType != "consumer" {
				continue
			}
			var assignment kmsg.ConsumerMemberAssignment
			var subscription kmsg.ConsumerMemberMetadata
			// The topics come first in both, so they are valid even if a client omits later fields.
			_, _ = assignment.ReadFrom(m.MemberAssignment), subscription.ReadFrom(m.ProtocolMetadata)
			for _, t := range assignment.Topics {
				g.assign(member, t.Topic, t.Partitions)
			}
			for _, topic := range subscription.Topics {
				g.topics[topic] = true
			}
		}
	}
	return err
}

func (r *reading) consumers(ctx context.Context, ids []string) error {
	response, err := (&kmsg.ConsumerGroupDescribeRequest{Groups: ids}).RequestWith(ctx, r.coordinator)
	if response == nil {
		return err
	}
	for _, from := range response.Groups {
		g := r.answered(from.Group, from.ErrorCode, from.ErrorMessage)
		if g == nil {
			continue
		}
		g.Type, g.State, g.ProtocolType, g.Protocol = Consumer, from.State, "consumer", from.AssignorName
		for _, m := range from.Members {
			member := g.addMember(m.MemberID, m.InstanceID, m.ClientID, m.ClientHost)
			for _, t := range m.Assignment.TopicPartitions {
				g.assign(member, t.Topic, t.Partitions)
			}
		}
	}
	return err
}

func (g *Group) addMember(id string, instanceID *string, clientID, host string) *Member {
	m := &Member{ID: id, InstanceID: instanceID, ClientID: clientID, Host: host}
	g.Members = append(g.Members, m)
	return m
}

func (g *Group) assign(m *Member, topic string, indexes []int32) {
	one := kmsg.ConsumerMemberAssignmentTopic{Topic: topic, Partitions: indexes}
	g.topics[topic], m.assigned = true, append(m.assigned, one)
}

func (r *reading) offsets(ctx context.Context, ids []string) error {
	request := kmsg.NewPtrOffsetFetchRequest()
	for _, id := range ids {
		request.Groups = append(request.Groups, kmsg.OffsetFetchRequestGroup{Group: id, MemberEpoch: -1})
	}
	response, err := request.RequestWith(ctx, r.coordinator)
	if response == nil {
		return err
	}
	for _, from := range response.Groups {
		g := r.answered(from.Group, from.ErrorCode, nil)
		if g == nil {
			continue
		}
		for _, t := range from.Topics {
			for _, p := range t.Partitions {
				c := commit{err: service.ErrorOf(p.ErrorCode, nil)}
				if p.Offset >= 0 {
					c.offset = &p.Offset
				}
				g.topics[t.Topic], g.committed[partitionID{t.Topic, p.Partition}] = true, c
			}
		}
		delete(g.topics, "") // The client has found no name for the ID of a deleted topic.
	}
	return err
}

// find reads one group. With mayBeNew, a missing group is an empty one.
func find(ctx context.Context, c service.Cluster, id string, mayBeNew bool) (*Group, error) {
	coordinator := c.Coordinator(id)
	all, err := Read(ctx, coordinator, id)
	if err != nil {
		return nil, err
	}
	g := all[0]
	if !errors.Is(g.Err, kerr.GroupIDNotFound) {
		return g, g.Err
	}
	switch {
	case slices.Contains(ShareGroups(ctx, coordinator), id):
		return nil, ErrShareGroup
	case mayBeNew:
		return &Group{ID: id}, nil
	default:
		return nil, g.Err
	}
}

// ShareGroups returns the IDs of the share groups. It serves only messages, and ignores a failure.
func ShareGroups(ctx context.Context, coordinator kmsg.Requestor) (ids []string) {
	listed, _ := (&kmsg.ListGroupsRequest{TypesFilter: []string{Share}}).RequestWith(ctx, coordinator)
	for i := 0; listed != nil && i < len(listed.Groups); i++ {
		if g := &listed.Groups[i]; strings.EqualFold(g.GroupType, Share) { // Old brokers have no filter.
			ids = append(ids, g.Group)
		}
	}
	return ids
}
