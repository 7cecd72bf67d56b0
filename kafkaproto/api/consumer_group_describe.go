package api

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// Member types: a member uses either the classic protocol or the consumer protocol (KIP-848).
const memberTypeClassic, memberTypeConsumer = 0, 1

// ConsumerGroupDescribe (key 69) returns the state and members of consumer groups.
//
// Behavior:
//   - An unknown or classic group gets GROUP_ID_NOT_FOUND. Admin clients then fall back to
//     DescribeGroups.
//   - Partitions of deleted topics are omitted, because their topic name is no longer known.
//   - The connection is closed if the response would exceed 64 MiB.
//
// Version notes:
//   - v0: authorized operations
//   - v1: the type of each member
func (s *Service) consumerGroupDescribe(
	c *call, r *kmsg.ConsumerGroupDescribeRequest,
) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrConsumerGroupDescribeResponse()
		out.Version = c.Version
		size := responseSize(0)
		for _, id := range r.Groups {
			g := kmsg.NewConsumerGroupDescribeResponseGroup()
			g.Group = id
			image := s.o.Replicas.Image()
			d, err := c.consumerGroup(image, id)
			if err != nil {
				g.ErrorCode, g.ErrorMessage = c.codeOf(err, aboutGroup(id)), textOf(err)
			} else {
				size.add(describeConsumers(image, &g, &d))
				if r.IncludeAuthorizedOperations {
					g.AuthorizedOperations = c.operations(acl.OfGroup(id))
				}
			}
			size.add(elementBytes + len(id))
			if err := size.check(); err != nil {
				return nil, err
			}
			out.Groups = append(out.Groups, g)
		}
		return out, nil
	}), nil
}

// consumerGroup returns a group if the client may describe it and all its assigned topics.
func (c *call) consumerGroup(image Image, id string) (d consumer.Description, err error) {
	if err = c.authorize(acl.Describe, acl.OfGroup(id)); err == nil {
		d, err = c.s.o.Groups.DescribeConsumers(id)
	}
	for i := 0; i < len(d.Members) && err == nil; i++ {
		m := &d.Members[i]
		err = c.authorizeAssignment(image, slices.Concat(m.Assignment, m.TargetAssignment))
	}
	return d, err
}

// describeConsumers fills in g from d and returns its approximate size in bytes.
func describeConsumers(
	image Image, g *kmsg.ConsumerGroupDescribeResponseGroup, d *consumer.Description,
) int {
	g.State, g.Epoch, g.AssignmentEpoch = string(d.State), d.Epoch, d.AssignmentEpoch
	g.AssignorName = d.Assignor
	size := 0
	for i := range d.Members {
		m := &d.Members[i]
		member := kmsg.NewConsumerGroupDescribeResponseGroupMember()
		member.MemberID, member.MemberEpoch = m.MemberID, m.MemberEpoch
		member.InstanceID, member.RackID = consumer.OrNull(m.InstanceID), consumer.OrNull(m.RackID)
		member.ClientID, member.ClientHost = m.ClientID, m.ClientHost
		member.SubscribedTopics, member.SubscribedTopicRegex = m.TopicNames, consumer.OrNull(m.TopicRegex)
		member.Assignment = describedPartitions(image, m.Assignment)
		member.TargetAssignment = describedPartitions(image, m.TargetAssignment)
		member.MemberType = memberTypeConsumer
		if m.IsClassic {
			member.MemberType = memberTypeClassic
		}
		g.Members = append(g.Members, member)
		size += elementBytes + scalarBytes*len(m.TopicNames) +
			4*(m.Assignment.Count()+m.TargetAssignment.Count())
		for _, name := range m.TopicNames {
			size += len(name)
		}
	}
	return size
}

func describedPartitions(image Image, a assignor.Assignment) kmsg.Assignment {
	out := kmsg.NewAssignment()
	for _, t := range a {
		topic := image.TopicByID(metadata.TopicID(t.Topic))
		if topic == nil {
			continue
		}
		to := kmsg.NewAssignmentTopicPartition()
		to.TopicID, to.Topic, to.Partitions = t.Topic, topic.Name, t.Partitions
		out.TopicPartitions = append(out.TopicPartitions, to)
	}
	return out
}
