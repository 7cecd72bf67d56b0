package api

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// describeGroupNotFound is the first version that returns an error for an unknown group.
const describeGroupNotFound = 6

// DescribeGroups (key 15) returns the state and members of groups.
//
// Behavior:
//   - The selected protocol and the members' subscriptions are reported only for a Stable group, as
//     in Kafka.
//   - An unknown group is reported as Dead. From version 6 it also gets an error.
//   - The connection is closed if the response would exceed 64 MiB.
//
// Version notes:
//   - v3: authorized operations
//   - v4: static members; v5: flexible; v6: GROUP_ID_NOT_FOUND, and error messages
func (s *Service) describeGroups(c *call, r *kmsg.DescribeGroupsRequest) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrDescribeGroupsResponse()
		out.Version = c.Version
		size := responseSize(0)
		for _, id := range r.Groups {
			g := s.describeGroup(c, id)
			if r.IncludeAuthorizedOperations && g.ErrorCode == 0 {
				g.AuthorizedOperations = c.operations(acl.OfGroup(id))
			}
			for i := range g.Members {
				m := &g.Members[i]
				size.add(len(m.MemberID) + len(m.ClientID) + len(m.ClientHost) +
					len(m.ProtocolMetadata) + len(m.MemberAssignment))
			}
			size.add(len(id))
			if err := size.check(); err != nil {
				return nil, err
			}
			out.Groups = append(out.Groups, g)
		}
		return out, nil
	}), nil
}

func (s *Service) describeGroup(c *call, id string) kmsg.DescribeGroupsResponseGroup {
	out := kmsg.NewDescribeGroupsResponseGroup()
	out.Group = id
	var d groups.Description
	err := c.authorize(acl.Describe, acl.OfGroup(id))
	if err == nil {
		d, err = s.o.Groups.Describe(id)
	}
	if errors.Is(err, groups.ErrGroupNotFound) {
		out.State = groups.Dead.String()
		if c.Version < describeGroupNotFound {
			return out
		}
	}
	if err != nil {
		out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutGroup(id)), textOf(err)
		return out
	}
	out.State, out.ProtocolType, out.Protocol = d.State, d.ProtocolType, d.Protocol
	for i := range d.Members {
		m := &d.Members[i]
		member := kmsg.NewDescribeGroupsResponseGroupMember()
		member.MemberID, member.InstanceID = m.MemberID, m.InstanceID
		member.ClientID, member.ClientHost = m.ClientID, m.ClientHost
		member.ProtocolMetadata, member.MemberAssignment = m.Metadata, m.Assignment
		out.Members = append(out.Members, member)
	}
	return out
}
