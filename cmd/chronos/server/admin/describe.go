package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// group is a consumer group of either protocol, as its coordinator describes it.
type group struct {
	err              error
	state, groupType string
	members          []GroupMember
	// partitions has those that are assigned or have a committed offset.
	partitions map[partitionName]*GroupPartition
}

type partitionName struct {
	topic string
	index int32
}

func (p partitionName) isIn(image *metadata.Image) bool {
	t := image.Topic(p.topic)
	return t != nil && p.index >= 0 && int(p.index) < len(t.Partitions)
}

// lag returns the sum of the known lags, and the number of the others.
func (g *group) lag() (sum int64, unknown int) {
	for _, p := range g.partitions {
		if p.Lag == nil {
			unknown++
		} else {
			sum += *p.Lag
		}
	}
	return sum, unknown
}

// partitionOf returns a group's entry for a partition, and adds it if necessary. It returns nil if
// the partition does not exist or the caller may not see it. A classic group's assignment is
// written by a client, so it can name anything.
func (c *Client) partitionOf(g *group, topic string, index int32) *GroupPartition {
	key := partitionName{topic, index}
	if g.partitions[key] == nil && key.isIn(c.n.o.Replicas.Image()) &&
		c.sees(acl.Describe, acl.OfTopic(topic)) {
		g.partitions[key] = &GroupPartition{Topic: topic, Partition: index}
	}
	return g.partitions[key]
}

func (c *Client) assign(g *group, m *GroupMember, topic string, indexes []int32) {
	for _, index := range indexes {
		if p := c.partitionOf(g, topic, index); p != nil {
			p.ClientID = &m.ClientID
			m.Partitions++
		}
	}
}

// describeGroups returns an entry for each of the groups, which the broker must coordinate.
func (b brokerClient) describeGroups(
	ctx context.Context, ids ...string,
) (map[string]*group, error) {
	all := map[string]*group{}
	for _, id := range ids {
		all[id] = &group{partitions: map[partitionName]*GroupPartition{}}
	}
	others, err := b.describeConsumers(ctx, ids, all)
	if err == nil && len(others) > 0 {
		err = b.describeClassic(ctx, others, all)
	}
	if err == nil {
		err = b.fetchOffsets(ctx, ids, all)
	}
	if err != nil {
		return nil, err
	}
	for _, g := range all {
		slices.SortFunc(g.members, func(a, b GroupMember) int {
			return cmp.Or(strings.Compare(a.ClientID, b.ClientID), strings.Compare(a.MemberID, b.MemberID))
		})
	}
	return all, nil
}

// describeConsumers fills in the groups that use the consumer protocol, and returns the others.
func (b brokerClient) describeConsumers(
	ctx context.Context, ids []string, all map[string]*group,
) (others []string, _ error) {
	response, err := (&kmsg.ConsumerGroupDescribeRequest{Groups: ids}).RequestWith(ctx, b)
	if err != nil {
		return nil, err
	}
	for _, from := range response.Groups {
		g := all[from.Group]
		if g == nil || from.ErrorCode == kerr.GroupIDNotFound.Code {
			others = append(others, from.Group)
			continue
		}
		g.err, g.state, g.groupType = errorOf(from.ErrorCode, from.ErrorMessage), from.State, consumerType
		for _, m := range from.Members {
			member := GroupMember{MemberID: m.MemberID, ClientID: m.ClientID, ClientHost: m.ClientHost}
			for _, t := range m.Assignment.TopicPartitions {
				b.c.assign(g, &member, t.Topic, t.Partitions)
			}
			g.members = append(g.members, member)
		}
	}
	return others, nil
}

func (b brokerClient) describeClassic(
	ctx context.Context, ids []string, all map[string]*group,
) error {
	response, err := (&kmsg.DescribeGroupsRequest{Groups: ids}).RequestWith(ctx, b)
	if err != nil {
		return err
	}
	for _, from := range response.Groups {
		g := all[from.Group]
		if g == nil {
			continue
		}
		g.err, g.state, g.groupType = errorOf(from.ErrorCode, from.ErrorMessage), from.State, classicType
		for _, m := range from.Members {
			member := GroupMember{MemberID: m.MemberID, ClientID: m.ClientID, ClientHost: m.ClientHost}
			var assignment kmsg.ConsumerMemberAssignment
			if from.ProtocolType == "consumer" && assignment.ReadFrom(m.MemberAssignment) == nil {
				for _, t := range assignment.Topics {
					b.c.assign(g, &member, t.Topic, t.Partitions)
				}
			}
			g.members = append(g.members, member)
		}
	}
	return nil
}

func (b brokerClient) fetchOffsets(ctx context.Context, ids []string, all map[string]*group) error {
	request := kmsg.NewPtrOffsetFetchRequest()
	for _, id := range ids {
		if all[id].err == nil {
			request.Groups = append(request.Groups, kmsg.OffsetFetchRequestGroup{Group: id, MemberEpoch: -1})
		}
	}
	if len(request.Groups) == 0 {
		return nil
	}
	response, err := request.RequestWith(ctx, b)
	if err != nil {
		return err
	}
	for _, from := range response.Groups {
		g := all[from.Group]
		if g == nil {
			continue
		}
		g.err = errorOf(from.ErrorCode, nil)
		for _, t := range from.Topics {
			for _, committed := range t.Partitions {
				if committed.ErrorCode != 0 || committed.Offset < 0 {
					continue
				}
				if p := b.c.partitionOf(g, t.Topic, committed.Partition); p != nil {
					p.Committed = &committed.Offset
				}
			}
		}
	}
	return nil
}
