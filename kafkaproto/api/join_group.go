package api

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
)

// The JoinGroup versions that introduced each change.
const (
	joinRebalanceTimeout = 1
	joinRequireMember    = 4
	joinNullProtocol     = 7
	joinSkipAssignment   = 9
)

// JoinGroup (key 11) joins or rejoins a classic group. The response is sent when the join phase of
// the rebalance completes.
//
// Behavior:
//   - The reader goroutine passes the request to the coordinator, and the reply is parked. If the
//     server shuts down first, the member gets COORDINATOR_NOT_AVAILABLE.
//
// Version notes:
//   - v0: the rebalance timeout is the session timeout; v4: a member without an ID is assigned one
//     and must retry (MEMBER_ID_REQUIRED); v5: static members; v6: flexible
//   - v7: protocol type in the response, null protocol on error; v8: reason; v9: skip assignment
func (s *Service) joinGroup(c *call, r *kmsg.JoinGroupRequest) (Reply, error) {
	in := groups.JoinRequest{
		Principal:          c.client.Principal,
		GroupID:            r.Group,
		MemberID:           r.MemberID,
		InstanceID:         r.InstanceID,
		ClientID:           c.ClientID,
		ClientHost:         "/" + c.session.clientHost,
		ProtocolType:       r.ProtocolType,
		SessionTimeout:     time.Duration(r.SessionTimeoutMillis) * time.Millisecond,
		RequireKnownMember: c.Version >= joinRequireMember,
		CanSkipAssignment:  c.Version >= joinSkipAssignment,
		Reason:             orEmpty(r.Reason),
	}
	if c.Version >= joinRebalanceTimeout {
		in.RebalanceTimeout = time.Duration(r.RebalanceTimeoutMillis) * time.Millisecond
	}
	for _, p := range r.Protocols {
		in.Protocols = append(in.Protocols, groups.Protocol{Name: p.Name, Metadata: p.Metadata})
	}
	// The group copies the member's metadata and charges it to its own budget. The reply therefore
	// holds almost no request memory, and cannot block other requests during a rebalance.
	p := newPromise(elementBytes)
	group, member := r.Group, r.MemberID
	p.onDrain = func() kmsg.Response {
		return joinResponse(c, group, groups.JoinResponse{
			Err: groups.ErrCoordinatorNotAvailable, MemberID: member,
		})
	}
	s.o.Groups.Join(in, func(response groups.JoinResponse) {
		p.resolve(joinResponse(c, group, response))
	})
	return p, nil
}

func joinResponse(c *call, group string, a groups.JoinResponse) kmsg.Response {
	out := kmsg.NewPtrJoinGroupResponse()
	out.Version = c.Version
	out.ErrorCode = c.codeOf(a.Err, aboutGroup(group))
	out.Generation = a.Generation
	out.MemberID, out.LeaderID, out.SkipAssignment = a.MemberID, a.Leader, a.SkipAssignment
	if a.Err != nil {
		out.Generation = -1
	}
	if a.Err == nil || c.Version < joinNullProtocol {
		out.ProtocolType, out.Protocol = &a.ProtocolType, &a.Protocol
	}
	for _, m := range a.Members {
		member := kmsg.NewJoinGroupResponseMember()
		member.MemberID, member.InstanceID = m.MemberID, m.InstanceID
		member.ProtocolMetadata = m.Metadata
		out.Members = append(out.Members, member)
	}
	return out
}

// orEmpty returns the value of a nullable string, or "" if it is null.
func orEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}
