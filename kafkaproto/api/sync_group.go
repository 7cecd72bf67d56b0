package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
)

// SyncGroup (key 14) returns a member's assignment. The group leader's request supplies the
// assignments of all members.
//
// Behavior:
//   - The reply is parked until the leader's assignment is durable. If the server shuts down first,
//     followers get COORDINATOR_NOT_AVAILABLE, but the leader's request is allowed to complete.
//
// Version notes:
//   - v3: static members; v4: flexible; v5: protocol type and name, validated and returned
func (s *Service) syncGroup(c *call, r *kmsg.SyncGroupRequest) (Reply, error) {
	in := groups.SyncRequest{
		GroupID:      r.Group,
		MemberID:     r.MemberID,
		Generation:   r.Generation,
		InstanceID:   r.InstanceID,
		ProtocolType: r.ProtocolType,
		Protocol:     r.Protocol,
	}
	for _, a := range r.GroupAssignment {
		in.Assignments = append(in.Assignments, groups.Assignment{
			MemberID: a.MemberID, Assignment: a.MemberAssignment,
		})
	}
	p := newPromise(elementBytes) // The group copies the assignments.
	group := r.Group
	if len(in.Assignments) == 0 {
		p.onDrain = func() kmsg.Response {
			return syncResponse(c, group, groups.SyncResponse{Err: groups.ErrCoordinatorNotAvailable})
		}
	}
	s.o.Groups.Sync(in, func(response groups.SyncResponse) {
		p.resolve(syncResponse(c, group, response))
	})
	return p, nil
}

func syncResponse(c *call, group string, a groups.SyncResponse) kmsg.Response {
	out := kmsg.NewPtrSyncGroupResponse()
	out.Version = c.Version
	out.ErrorCode = c.codeOf(a.Err, aboutGroup(group))
	if a.Err == nil {
		out.ProtocolType, out.Protocol = &a.ProtocolType, &a.Protocol
	}
	// The assignment must not be null, because clients decode it before they check the error.
	out.MemberAssignment = append([]byte{}, a.Assignment...)
	return out
}
