package api

import (
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/groups/consumer"
)

// consumerOwnID is the first version in which clients generate their own member IDs.
const consumerOwnID = 1

// ConsumerGroupHeartbeat (key 68) keeps a consumer group member (KIP-848) alive, applies its
// changes and returns its assignment.
//
// Behavior:
//   - The response is sent once all state that it reports is durable.
//   - A member of an unknown group gets UNKNOWN_MEMBER_ID and rejoins. Kafka returns
//     GROUP_ID_NOT_FOUND.
//   - A regular expression does not match internal topics, as with classic consumers; in Kafka it
//     does. An expression that exceeds 16 KiB or takes too long to match against all topics gets
//     INVALID_REGULAR_EXPRESSION.
//
// Version notes:
//   - v0: the server generates the member ID; v1: the client generates it, and may subscribe with a
//     regular expression
func (s *Service) consumerGroupHeartbeat(
	c *call, r *kmsg.ConsumerGroupHeartbeatRequest,
) (Reply, error) {
	p := newPromise(consumerHeartbeatBytes(r))
	group := r.Group
	respond := func(a consumer.HeartbeatResponse) { p.resolve(consumerHeartbeat(c, group, a)) }
	if err := checkConsumerHeartbeat(r); err != nil {
		respond(consumer.HeartbeatResponse{Err: err})
		return p, nil
	}
	in := consumer.HeartbeatRequest{
		MemberID:         r.MemberID,
		MemberEpoch:      r.MemberEpoch,
		InstanceID:       r.InstanceID,
		RackID:           r.RackID,
		RebalanceTimeout: time.Duration(r.RebalanceTimeoutMillis) * time.Millisecond,
		TopicNames:       r.SubscribedTopicNames,
		TopicRegex:       r.SubscribedTopicRegex,
		Assignor:         r.ServerAssignor,
		Principal:        c.client.Principal,
		ClientID:         c.ClientID,
		ClientHost:       "/" + c.session.clientHost,
	}
	if s.enforces() {
		in.CanDescribe = c.mayDescribeTopic
	}
	if r.Topics != nil {
		in.Owned = make([]assignor.TopicPartitions, len(r.Topics))
		for i, t := range r.Topics {
			in.Owned[i] = assignor.TopicPartitions{Topic: t.TopicID, Partitions: t.Partitions}
		}
	}
	s.o.Groups.ConsumerHeartbeat(r.Group, in, respond)
	return p, nil
}

func authorizeConsumerGroupHeartbeat(c *call, r *kmsg.ConsumerGroupHeartbeatRequest) error {
	return c.authorizeMember(r.Group, r.SubscribedTopicNames)
}

// checkConsumerHeartbeat validates the fields that the group cannot: the group ID, and the member
// ID, whose rules depend on the request version.
func checkConsumerHeartbeat(r *kmsg.ConsumerGroupHeartbeatRequest) error {
	switch {
	case r.Version >= consumerOwnID && strings.TrimSpace(r.MemberID) == "":
		return refusef(kerr.InvalidRequest, "MemberId can't be empty.")
	case strings.TrimSpace(r.Group) == "":
		return refusef(kerr.InvalidRequest, "GroupId can't be empty.")
	}
	return nil
}

// consumerHeartbeatBytes estimates the memory that a heartbeat retains until its response is sent.
func consumerHeartbeatBytes(r *kmsg.ConsumerGroupHeartbeatRequest) int64 {
	n := int64(elementBytes + len(orEmpty(r.SubscribedTopicRegex)))
	for _, name := range r.SubscribedTopicNames {
		n += scalarBytes + int64(len(name))
	}
	for i := range r.Topics {
		n += elementBytes + scalarBytes*int64(len(r.Topics[i].Partitions))
	}
	return n
}

func consumerHeartbeat(c *call, group string, a consumer.HeartbeatResponse) kmsg.Response {
	out := kmsg.NewPtrConsumerGroupHeartbeatResponse()
	out.Version = c.Version
	if a.Err != nil {
		out.ErrorCode, out.ErrorMessage = c.codeOf(a.Err, aboutGroup(group)), textOf(a.Err)
		return out
	}
	out.MemberID, out.MemberEpoch = &a.MemberID, a.MemberEpoch
	out.HeartbeatIntervalMillis = int32(a.HeartbeatInterval.Milliseconds())
	if !a.HasAssignment {
		return out
	}
	assignment := kmsg.NewConsumerGroupHeartbeatResponseAssignment()
	for _, t := range a.Assignment {
		topic := kmsg.NewConsumerGroupHeartbeatResponseAssignmentTopic()
		topic.TopicID, topic.Partitions = t.Topic, t.Partitions
		assignment.Topics = append(assignment.Topics, topic)
	}
	out.Assignment = &assignment
	return out
}
