package api

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/kafkaproto/workertag"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// Shares is the part of share groups that runs on the partition leaders.
type Shares interface {
	// Begin starts a share fetch or acknowledgement; see dispatch.Dispatcher.
	Begin(r *dispatch.Request) (*dispatch.Call, error)
	// Lags requests the group's lag from the local or remote leader of each partition of its topics.
	Lags(ctx context.Context, group string, d *share.Description) []groups.ShareLag
	// FillLeaderEpochs requests the leader epoch of each start offset from the partition leaders. It
	// fails if any leader does not respond.
	FillLeaderEpochs(ctx context.Context, starts []groups.ShareStart) error
	// PartitionsToStart returns the partitions in which a heartbeat would start its group at earlier
	// records, without blocking. FindStarts asks their leaders for the start offsets.
	PartitionsToStart(group string, r *share.HeartbeatRequest) []share.Partition
	FindStarts(ctx context.Context, group string, keys []share.Partition) []groups.ShareStart
	// SourceTopics asks a group's coordinator for the topics that the group has state for or
	// subscribes to. An unknown group has none.
	SourceTopics(ctx context.Context, group string) ([]string, error)
	// DeadLetterTopic returns the topic of a group's dead letters, or "" if it has none yet.
	DeadLetterTopic(group string) string
	// IsQueue reports whether the default time limit applies to a group.
	IsQueue(group string) bool
	// CreatesDeadLetterTopics reports whether the server creates a missing dead-letter topic.
	CreatesDeadLetterTopics() bool
	// HTTPWorkers counts those of a group that this broker coordinates.
	HTTPWorkers(group string) int
	// SampleKeys sees each produced batch before it is validated, and must not keep it.
	SampleKeys(t *metadata.Topic, partition int32, b batch.Batch, clientID, principal string)
}

// ShareGroupHeartbeat (key 76) keeps a share group member (KIP-932) alive, updates its subscription
// and returns its assignment.
//
// Behavior:
//   - If the heartbeat changes the group, the response is sent once the change is durable.
//   - A member of an unknown group gets UNKNOWN_MEMBER_ID and rejoins. Kafka returns
//     GROUP_ID_NOT_FOUND, which this server uses for a group of another type.
//   - Each partition is assigned to at least two members, if there are that many.
//   - Unless share.auto.offset.reset is latest, the first subscription to a topic stores the
//     group's start offsets. Kafka finds them at the first fetch.
func (s *Service) shareGroupHeartbeat(c *call, r *kmsg.ShareGroupHeartbeatRequest) (Reply, error) {
	in := share.HeartbeatRequest{
		MemberID: r.MemberID, MemberEpoch: r.MemberEpoch, RackID: r.RackID, Principal: c.client.Principal,
		TopicNames: r.SubscribedTopicNames, ClientID: c.ClientID, ClientHost: "/" + c.session.clientHost,
		IsBraking: workertag.IsBraking(&r.UnknownTags),
	}
	if s.enforces() {
		in.MayRead = func(topic string) bool { return c.may(acl.Read, acl.OfTopic(topic)) }
	}
	p, group := newPromise(in.Bytes()), r.GroupID
	respond := func(a share.HeartbeatResponse) { p.resolve(shareHeartbeat(c, group, in.MemberID, a)) }
	if strings.TrimSpace(group) == "" {
		respond(share.HeartbeatResponse{Err: refusef(kerr.InvalidRequest, "GroupId can't be empty.")})
		return p, nil
	}
	if keys := s.o.Shares.PartitionsToStart(group, &in); len(keys) > 0 {
		return s.startShareGroup(c, group, in, keys), nil
	}
	s.o.Groups.ShareHeartbeat(group, in, respond)
	return p, nil
}

// startShareGroup handles a heartbeat that starts its group in some partitions.
func (s *Service) startShareGroup(
	c *call, group string, in share.HeartbeatRequest, keys []share.Partition,
) Reply {
	return deferredReply(func(w *Waiter) (kmsg.Response, error) {
		in.Starts = s.o.Shares.FindStarts(w.Ctx, group, keys)
		var a share.HeartbeatResponse
		refusal, err := awaitOutcome(w, func(reply func(error)) {
			s.o.Groups.ShareHeartbeat(group, in, func(got share.HeartbeatResponse) {
				a = got
				reply(got.Err)
			})
		})
		if err != nil {
			return nil, err
		}
		if refusal == nil { // This announces the offsets to a leader that was elected meanwhile.
			_ = s.o.Shares.FillLeaderEpochs(w.Ctx, slices.Clone(in.Starts))
		}
		return shareHeartbeat(c, group, in.MemberID, a), nil
	})
}

func authorizeShareGroupHeartbeat(c *call, r *kmsg.ShareGroupHeartbeatRequest) error {
	return c.authorizeMember(r.GroupID, r.SubscribedTopicNames)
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

// ShareGroupDescribe (key 77) returns the state and members of share groups.
//
// Behavior:
//   - An unknown group, or a group of another type, gets GROUP_ID_NOT_FOUND.
//   - A member is reported with its latest assignment, even if it receives that assignment only
//     with its next heartbeat.
//   - The connection is closed if the response would exceed 64 MiB.
func (s *Service) shareGroupDescribe(c *call, r *kmsg.ShareGroupDescribeRequest) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrShareGroupDescribeResponse()
		out.Version = c.Version
		size := responseSize(0)
		for _, id := range r.GroupIDs {
			g := kmsg.NewShareGroupDescribeResponseGroup()
			g.GroupID = id
			image := s.o.Replicas.Image()
			d, err := c.shareGroup(id)
			for i := 0; i < len(d.Members) && err == nil; i++ {
				err = c.authorizeAssignment(image, d.Members[i].Assignment)
			}
			if err != nil {
				g.ErrorCode, g.ErrorMessage = c.codeOf(err, aboutGroup(id)), textOf(err)
			} else {
				describeShares(image, &g, &d, &size)
				workertag.SetHTTPWorkers(&g.UnknownTags, s.o.Shares.HTTPWorkers(id))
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

// shareGroup returns a share group if the client may describe it.
func (c *call) shareGroup(id string) (share.Description, error) {
	if err := c.authorize(acl.Describe, acl.OfGroup(id)); err != nil {
		return share.Description{}, err
	}
	return c.s.o.Groups.DescribeShares(id)
}

func describeShares(
	image Image, g *kmsg.ShareGroupDescribeResponseGroup, d *share.Description, size *responseSize,
) {
	g.GroupState, g.GroupEpoch, g.AssignmentEpoch = d.State, d.Epoch, d.Epoch
	g.Assignor = share.Assignor
	for i := range d.Members {
		m := &d.Members[i]
		member := kmsg.NewShareGroupDescribeResponseGroupMember()
		member.MemberID, member.MemberEpoch = m.MemberID, m.MemberEpoch
		member.RackID, member.SubscribedTopicNames = consumer.OrNull(m.RackID), m.TopicNames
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
