package api

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
)

// Shares is the side of share groups that is with the partitions.
type Shares interface {
	// Begin is that of a dispatch.Dispatcher.
	Begin(r *dispatch.Request) (*dispatch.Call, error)
	// Lags asks the leaders of all partitions of a group's topics, at whichever broker, for its lag.
	Lags(ctx context.Context, group string, d *share.Description) []groups.ShareLag
	// Date asks them for the leader epochs of starts. It fails if one does not answer.
	Date(ctx context.Context, starts []groups.ShareStart) error
}

// ShareGroupHeartbeat (key 76): a member of a share group (KIP-932) is alive, says what it
// subscribes to, and learns its partitions.
//
// Behavior:
//   - One that changes something is answered when that is durable.
//   - A member of a group that does not exist gets UNKNOWN_MEMBER_ID and joins anew, where Kafka
//     says GROUP_ID_NOT_FOUND. That is for a group of another type.
//   - Each partition has two members at least, if there are so many.
func (s *Service) shareGroupHeartbeat(c *call, r *kmsg.ShareGroupHeartbeatRequest) (Reply, error) {
	in := share.HeartbeatRequest{
		MemberID: r.MemberID, MemberEpoch: r.MemberEpoch, RackID: r.RackID,
		TopicNames: r.SubscribedTopicNames, ClientID: c.ClientID, ClientHost: "/" + c.session.clientHost,
	}
	p, group := newPromise(in.Bytes()), r.GroupID
	answer := func(a share.HeartbeatResponse) { p.keep(shareHeartbeat(c, group, in.MemberID, a)) }
	if strings.TrimSpace(group) == "" {
		answer(share.HeartbeatResponse{Err: refusef(kerr.InvalidRequest, "GroupId can't be empty.")})
	} else {
		s.o.Groups.ShareHeartbeat(group, in, answer)
	}
	return p, nil
}

func shareHeartbeat(c *call, group, member string, a share.HeartbeatResponse) kmsg.Response {
	out := kmsg.NewPtrShareGroupHeartbeatResponse()
	out.Version = c.Version
	if a.Err != nil {
		out.ErrorCode, out.ErrorMessage = c.codeOf(a.Err, aboutGroup(group)), textOf(a.Err)
		return out
	}
	out.MemberID, out.MemberEpoch = &member, a.MemberEpoch
	out.HeartbeatIntervalMillis = int32(a.HeartbeatInterval.Milliseconds())
	if a.HasAssignment {
		out.Assignment = new(kmsg.NewShareGroupHeartbeatResponseAssignment())
		for _, t := range a.Assignment {
			out.Assignment.TopicPartitions = append(out.Assignment.TopicPartitions,
				kmsg.ShareGroupHeartbeatResponseAssignmentTopicPartition{
					TopicID: t.Topic, Partitions: t.Partitions,
				})
		}
	}
	return out
}

// ShareGroupDescribe (key 77): the state and the members of share groups.
//
// Behavior:
//   - A group that does not exist, or is of another type, is GROUP_ID_NOT_FOUND.
//   - A member is shown with what it has, or gets with its next heartbeat.
//   - An answer of more than 64 MiB is refused by closing the connection.
func (s *Service) shareGroupDescribe(c *call, r *kmsg.ShareGroupDescribeRequest) (Reply, error) {
	return inTurn(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrShareGroupDescribeResponse()
		out.Version = c.Version
		size := answerSize(0)
		for _, id := range r.GroupIDs {
			g := kmsg.NewShareGroupDescribeResponseGroup()
			g.GroupID = id
			if d, err := s.o.Groups.DescribeShares(id); err != nil {
				g.ErrorCode, g.ErrorMessage = c.codeOf(err, aboutGroup(id)), textOf(err)
			} else {
				describeShares(s.o.Replicas.Image(), &g, &d, &size)
				if r.IncludeAuthorizedOperations {
					g.AuthorizedOperations = groupOperations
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

func describeShares(
	image Image, g *kmsg.ShareGroupDescribeResponseGroup, d *share.Description, size *answerSize,
) {
	g.GroupState, g.GroupEpoch, g.AssignmentEpoch = d.State, d.Epoch, d.Epoch
	g.Assignor = share.Assignor
	for i := range d.Members {
		m := &d.Members[i]
		member := kmsg.NewShareGroupDescribeResponseGroupMember()
		member.MemberID, member.MemberEpoch = m.MemberID, m.MemberEpoch
		member.RackID, member.SubscribedTopicNames = textOrNull(m.RackID), m.TopicNames
		member.ClientID, member.ClientHost = m.ClientID, m.ClientHost
		for _, t := range describedPartitions(image, m.Assignment).TopicPartitions {
			member.Assignment.TopicPartitions = append(member.Assignment.TopicPartitions,
				kmsg.ShareGroupDescribeResponseGroupMemberAssignmentTopicPartition{
					TopicID: t.TopicID, Topic: t.Topic, Partitions: t.Partitions,
				})
		}
		g.Members = append(g.Members, member)
		size.add(elementBytes + len(m.RackID) + len(m.ClientID) + 4*m.Assignment.Count())
		for _, name := range m.TopicNames {
			size.add(2 * len(name))
		}
	}
}
