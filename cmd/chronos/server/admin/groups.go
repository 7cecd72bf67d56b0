package admin

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// A page of groups is described in steps of groupsAtOnce. It ends early once its groups have
// pagePartitionsMax partitions together.
const groupsAtOnce, pagePartitionsMax = 25, 50_000

// The types of groups, as ListGroups names them.
const classicType, consumerType, shareType = "classic", "consumer", "share"

// GroupPage is one page of the list of consumer groups.
type GroupPage struct {
	Groups     []GroupSummary `json:"groups"`
	NextCursor string         `json:"next_cursor,omitempty"`
	Partial
}

// GroupHead names a consumer group and its state.
type GroupHead struct {
	Group       *string `json:"group,omitempty"`
	GroupBase64 *string `json:"group_base64,omitempty"`
	State       string  `json:"state"`
	Type        string  `json:"type"`
}

func headOf(id, state, groupType string) GroupHead {
	text, encoded := textOrBase64(append([]byte{}, id...))
	return GroupHead{text, encoded, state, groupType}
}

// GroupSummary is an entry of a GroupPage. Lag is nil unless all of it is known.
type GroupSummary struct {
	GroupHead
	Members int      `json:"members"`
	Topics  []string `json:"topics"`
	Lag     *int64   `json:"lag,omitempty"`
}

// ConsumerGroup is a group with one page of its partitions.
type ConsumerGroup struct {
	GroupHead
	Lag int64 `json:"lag"` // of all partitions whose lag is known
	// UnknownLagPartitions counts the partitions that Lag leaves out.
	UnknownLagPartitions int              `json:"unknown_lag_partitions,omitempty"`
	Members              []GroupMember    `json:"members"`
	Partitions           []GroupPartition `json:"partitions"`
	NextCursor           string           `json:"next_cursor,omitempty"`
	Partial
}

// GroupMember is a member of a consumer group.
type GroupMember struct {
	MemberID   string `json:"member_id"`
	ClientID   string `json:"client_id"`
	ClientHost string `json:"client_host"`
	Partitions int    `json:"partitions"`
}

// GroupPartition is a group's progress in one partition.
type GroupPartition struct {
	Topic     string  `json:"topic"`
	Partition int32   `json:"partition"`
	Committed *int64  `json:"committed,omitempty"`
	End       *int64  `json:"end,omitempty"`
	Lag       *int64  `json:"lag,omitempty"`
	ClientID  *string `json:"client_id,omitempty"` // of the member that has the partition
}

// listedGroup is a group in the list of its coordinator.
type listedGroup struct {
	kmsg.ListGroupsResponseGroup
	node int32
}

func (b brokerClient) listGroups(ctx context.Context, types ...string) ([]listedGroup, error) {
	response, err := (&kmsg.ListGroupsRequest{TypesFilter: types}).RequestWith(ctx, b)
	if err != nil {
		return nil, err
	}
	all := make([]listedGroup, len(response.Groups))
	for i, g := range response.Groups {
		all[i] = listedGroup{g, b.node}
	}
	return all, errorOf(response.ErrorCode, nil)
}

// coordinators returns the brokers that coordinate groups.
func (c *Client) coordinators() map[int32][]partitionID {
	if t := c.n.o.Replicas.Image().Topic(c.n.o.OffsetsTopic); t != nil {
		return c.byLeader(partitionsOf(t))
	}
	return map[int32][]partitionID{c.local().node: nil}
}

// Groups lists the consumer groups of all brokers. A caller who may list a group but not describe
// it gets only its state.
func (c *Client) Groups(ctx context.Context, q Query) (GroupPage, error) {
	byID := map[string]listedGroup{} // A group that is moving can be in two lists.
	for _, some := range inParallel(c.coordinators(), func(node int32, _ []partitionID) []listedGroup {
		some, err := c.at(node).listGroups(ctx, classicType, consumerType)
		if err != nil {
			c.giveUp(node)
		}
		return some
	}) {
		for _, g := range some {
			if q.matches(g.Group) {
				byID[g.Group] = g
			}
		}
	}
	all := listOf(slices.Collect(maps.Values(byID)), func(g listedGroup) string { return g.Group })
	from, to, err := all.bounds(q)
	if err != nil {
		return GroupPage{}, err
	}
	page, partitions := GroupPage{Groups: []GroupSummary{}}, 0
	for some := range slices.Chunk(all.items[from:to], groupsAtOnce) {
		described, err := c.describeListed(ctx, some)
		if err != nil {
			return GroupPage{}, err
		}
		for _, listed := range some {
			g := described[listed.Group]
			if page.Groups = append(page.Groups, summaryOf(listed, g)); g != nil {
				partitions += len(g.partitions)
			}
		}
		if partitions > pagePartitionsMax {
			break
		}
	}
	page.NextCursor, page.Partial = all.cursorAt(from+len(page.Groups)), c.partial()
	return page, ctx.Err()
}

// describeListed describes groups with their lag. It leaves out those that it cannot describe.
func (c *Client) describeListed(ctx context.Context, all []listedGroup) (map[string]*group, error) {
	ids := map[int32][]string{}
	for _, g := range all {
		if c.sees(acl.Describe, acl.OfGroup(g.Group)) {
			ids[g.node] = append(ids[g.node], g.Group)
		}
	}
	described := map[string]*group{}
	for _, some := range inParallel(ids, func(node int32, ids []string) map[string]*group {
		some, _ := c.at(node).describeGroups(ctx, ids...)
		return some
	}) {
		maps.Copy(described, some)
	}
	maps.DeleteFunc(described, func(_ string, g *group) bool { return g.err != nil })
	return described, c.addLag(ctx, slices.Collect(maps.Values(described))...)
}

func summaryOf(listed listedGroup, g *group) GroupSummary {
	s := GroupSummary{
		GroupHead: headOf(listed.Group, listed.GroupState, listed.GroupType), Topics: []string{},
	}
	if g == nil {
		return s
	}
	topics := map[string]bool{}
	for _, p := range g.partitions {
		topics[p.Topic] = true
	}
	s.Members, s.Topics = len(g.members), append(s.Topics, slices.Sorted(maps.Keys(topics))...)
	if lag, unknown := g.lag(); unknown == 0 {
		s.Lag = &lag
	}
	return s
}

// addLag sets the end and the lag in each partition whose leader responds. The lag does not count
// records that were deleted before the group read them.
func (c *Client) addLag(ctx context.Context, groups ...*group) error {
	image, wanted := c.n.o.Replicas.Image(), map[partitionID]bool{}
	var all []partitionID
	for _, g := range groups {
		for key := range g.partitions {
			if id := (partitionID{image.Topic(key.topic), key.index}); key.isIn(image) && !wanted[id] {
				wanted[id], all = true, append(all, id)
			}
		}
	}
	states, err := c.survey(ctx, all, partition.LatestTimestamp)
	for _, g := range groups {
		for key, p := range g.partitions {
			if s := states[partitionID{image.Topic(key.topic), key.index}]; s != nil {
				next := int64(s.Start)
				if p.Committed != nil {
					next = max(next, *p.Committed)
				}
				p.End, p.Lag = new(int64(s.End)), new(max(int64(s.End)-next, 0))
			}
		}
	}
	return err
}

// Group describes a consumer group. If its coordinator is unreachable, its state is Unknown.
func (c *Client) Group(ctx context.Context, id string, q Query) (ConsumerGroup, error) {
	out := ConsumerGroup{Members: []GroupMember{}, Partitions: []GroupPartition{}}
	g, _, err := c.findGroup(ctx, id, false)
	if out.Partial = c.partial(); isKind(err, Unavailable) && out.Unreachable != nil {
		out.GroupHead = headOf(id, "Unknown", "unknown")
		return out, nil
	}
	if err == nil {
		err = c.addLag(ctx, g)
	}
	if err != nil {
		return out, err
	}
	out.GroupHead, out.Partial = headOf(id, g.state, g.groupType), c.partial()
	out.Members = append(out.Members, g.members...)
	out.Lag, out.UnknownLagPartitions = g.lag()
	page, next, err := listOf(slices.Collect(maps.Values(g.partitions)),
		func(p *GroupPartition) string { return partitionKey(p.Topic, p.Partition) }).page(q)
	for _, p := range page {
		out.Partitions = append(out.Partitions, *p)
	}
	out.NextCursor = next
	return out, err
}

func isKind(err error, kind Kind) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Kind == kind
}

// findGroup describes a group at its coordinator. With mayBeNew, a missing group is an empty one.
func (c *Client) findGroup(
	ctx context.Context, id string, mayBeNew bool,
) (_ *group, coordinator brokerClient, err error) {
	coordinator = c.local()
	missing := errorf(UnknownGroup, "there is no consumer group %.100q", id)
	if c.n.broker != nil {
		if !mayBeNew { // A read must not create the topic.
			if _, err := c.topic(ctx, c.n.o.OffsetsTopic); err != nil {
				return nil, coordinator, missing
			}
		}
		if coordinator.node, err = c.n.o.Coordinator(id); coordinator.node == topology.NoNode {
			c.coordinators() // records the brokers that are down
			return nil, coordinator, errorf(Unavailable, "%v", err)
		}
	}
	described, err := coordinator.describeGroups(ctx, id)
	if err != nil {
		return nil, coordinator, err
	}
	if g := described[id]; !isKind(g.err, UnknownGroup) {
		return g, coordinator, g.err
	}
	shareGroups, _ := coordinator.listGroups(ctx, shareType) // only for a better message
	if slices.ContainsFunc(shareGroups, func(g listedGroup) bool { return g.Group == id }) {
		return nil, coordinator, errorf(UnknownGroup, "%.100q is a share group; see /v1/shares", id)
	}
	if mayBeNew {
		return &group{}, coordinator, nil
	}
	return nil, coordinator, missing
}
