package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
)

// leaveMany is the first version in which several members leave at once.
const leaveMany = 3

// LeaveGroup (key 13) removes members from their group immediately.
//
// Behavior:
//   - If the request changes the stored state, as when it empties the group, the reply is parked
//     until the write has completed. groups.Coordinator.Leave describes a failed write.
//
// Version notes:
//   - v0-2: one member, whose error is the top-level error; v3: multiple members, each with an
//     error
//   - v4: flexible; v5: reason
func (s *Service) leaveGroup(c *call, r *kmsg.LeaveGroupRequest) (Reply, error) {
	in := groups.LeaveRequest{GroupID: r.Group}
	if c.Version < leaveMany {
		in.Members = []groups.LeaveMember{{MemberID: r.MemberID}}
	}
	for _, m := range r.Members {
		in.Members = append(in.Members, groups.LeaveMember{
			MemberID: m.MemberID, InstanceID: m.InstanceID, Reason: orEmpty(m.Reason),
		})
	}
	var held int64
	for _, m := range in.Members {
		held += elementBytes + int64(len(m.MemberID)+len(orEmpty(m.InstanceID)))
	}
	p, group := newPromise(held), r.Group
	s.o.Groups.Leave(in, func(response groups.LeaveResponse) {
		p.resolve(leaveResponse(c, group, response))
	})
	return p, nil
}

func leaveResponse(c *call, group string, a groups.LeaveResponse) kmsg.Response {
	out := kmsg.NewPtrLeaveGroupResponse()
	out.Version = c.Version
	about := aboutGroup(group)
	out.ErrorCode = c.codeOf(a.Err, about)
	for _, m := range a.Members {
		member := kmsg.NewLeaveGroupResponseMember()
		member.MemberID, member.InstanceID = m.MemberID, m.InstanceID
		member.ErrorCode = c.codeOf(m.Err, about)
		if c.Version < leaveMany && out.ErrorCode == 0 {
			out.ErrorCode = member.ErrorCode
		}
		out.Members = append(out.Members, member)
	}
	return out
}
