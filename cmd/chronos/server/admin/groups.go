package admin

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/group"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/strictjson"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// A page of groups is described in steps of groupsAtOnce. It ends early once its groups have
// pagePartitionsMax partitions together.
const groupsAtOnce, pagePartitionsMax = 25, 50_000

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
	text, encoded := strictjson.TextOrBase64(append([]byte{}, id...))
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
		some, err := c.at(node).listGroups(ctx, group.Classic, group.Consumer)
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
			page.Groups = append(page.Groups, summaryOf(listed, g))
			if g != nil {
				partitions += len(g.Partitions)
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
func (c *Client) describeListed(
	ctx context.Context, all []listedGroup,
) (map[string]*group.Group, error) {
	ids := map[int32][]string{}
	for _, g := range all {
		if c.sees(acl.Describe, acl.OfGroup(g.Group)) {
			ids[g.node] = append(ids[g.node], g.Group)
		}
	}
	described := map[string]*group.Group{}
	for _, some := range inParallel(ids, func(node int32, ids []string) []*group.Group {
		some, _ := group.Read(ctx, c.at(node), ids...)
		return some
	}) {
		for _, g := range some {
			if g.Err == nil {
				described[g.ID] = g
			}
		}
	}
	return described, group.Measure(ctx, direct{c: c}, slices.Collect(maps.Values(described))...)
}

func summaryOf(listed listedGroup, g *group.Group) GroupSummary {
	s := GroupSummary{
		GroupHead: headOf(listed.Group, listed.GroupState, listed.GroupType), Topics: []string{},
	}
	if g == nil {
		return s
	}
	topics := map[string]bool{}
	for _, p := range g.Partitions {
		topics[p.Topic] = true
	}
	s.Members, s.Topics = len(g.Members), append(s.Topics, slices.Sorted(maps.Keys(topics))...)
	if g.UnknownLags == 0 {
		s.Lag = new(g.Lag)
	}
	return s
}

// Group describes a consumer group. If its coordinator is unreachable, its state is Unknown.
func (c *Client) Group(ctx context.Context, id string, q Query) (ConsumerGroup, error) {
	out := ConsumerGroup{Members: []GroupMember{}, Partitions: []GroupPartition{}}
	if err := c.checkHasGroups(ctx, id); err != nil {
		return out, err
	}
	g, err := group.Describe(ctx, direct{c: c}, id)
	err = groupError(id, err)
	out.Partial = c.partial()
	if isKind(err, Unavailable) && out.Unreachable != nil {
		out.GroupHead = headOf(id, "Unknown", "unknown")
		return out, nil
	} else if err != nil {
		return out, err
	}
	out.GroupHead = headOf(id, g.State, g.Type)
	out.Lag, out.UnknownLagPartitions = g.Lag, g.UnknownLags
	for _, m := range g.Members {
		out.Members = append(out.Members, GroupMember{m.ID, m.ClientID, m.Host, m.Partitions})
	}
	slices.SortFunc(out.Members, func(a, b GroupMember) int {
		return cmp.Or(strings.Compare(a.ClientID, b.ClientID), strings.Compare(a.MemberID, b.MemberID))
	})
	page, next, err := listOf(g.Partitions,
		func(p group.Partition) string { return partitionKey(p.Topic, p.Index) }).page(q)
	for _, p := range page {
		one := GroupPartition{Topic: p.Topic, Partition: p.Index, Committed: p.Committed}
		if p.Err == nil {
			one.End, one.Lag = &p.End, &p.Lag
		}
		if p.Member != nil {
			one.ClientID = &p.Member.ClientID
		}
		out.Partitions = append(out.Partitions, one)
	}
	out.NextCursor = next
	return out, err
}

// Reset commits new offsets for a consumer group. review is as in group.Reset.
func (c *Client) Reset(
	ctx context.Context, id string, r queues.Reset, review func(*group.Moves) error,
) (_ group.Moves, err error) {
	c.wait = changeWait
	mayRead := func(topic string) bool { return topic == r.Topic || r.May(acl.Read, topic) }
	switch {
	case r.Topic == "":
		err = c.checkHasGroups(ctx, id)
	case !r.May(acl.Read, r.Topic): // before the topic's existence shows
		err = errorf(Denied, "the request needs Read on topic %.249q", r.Topic)
	default:
		_, err = c.topic(ctx, r.Topic)
	}
	if err != nil {
		return group.Moves{}, err
	}
	moves, err := group.Reset{
		Topic: r.Topic, Partition: r.Partition, Time: r.Time, Offset: (*int64)(r.Offset),
		DryRun: r.DryRun, MayRead: mayRead, Review: review,
	}.Run(ctx, direct{c, r.Topic}, id)
	return moves, groupError(id, err)
}

// checkHasGroups keeps the search for an existing group's coordinator from creating OffsetsTopic.
func (c *Client) checkHasGroups(ctx context.Context, id string) error {
	if c.n.broker == nil {
		return nil
	}
	_, err := c.topic(ctx, c.n.o.OffsetsTopic)
	if isKind(err, UnknownTopic) {
		return groupError(id, kerr.GroupIDNotFound)
	}
	return err
}

func groupError(id string, err error) error {
	switch {
	case errors.Is(err, group.ErrShareGroup):
		return errorf(UnknownGroup, "%.100q is a share group; see /v1/queues", id)
	case errors.Is(err, kerr.GroupIDNotFound):
		return errorf(UnknownGroup, "there is no consumer group %.100q", id)
	default:
		return classify(err)
	}
}

func isKind(err error, kind Kind) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Kind == kind
}
