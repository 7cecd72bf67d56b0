package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// ListGroups (key 16) lists the groups that this node coordinates.
//
// Version notes:
//   - v3: flexible; v4: group state and state filter; v5: group type and type filter
func (s *Service) listGroups(c *call, r *kmsg.ListGroupsRequest) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrListGroupsResponse()
		out.Version = c.Version
		if err := s.checkShards(false); err != nil {
			out.ErrorCode = c.codeOf(err, aboutAll)
			return out, nil
		}
		all, err := s.o.Groups.List(groups.ListFilter{States: r.StatesFilter, Types: r.TypesFilter})
		out.ErrorCode = c.codeOf(err, aboutAll)
		seesAll := c.holdsOnCluster(acl.Describe)
		for _, g := range all {
			if !seesAll && !c.may(acl.Describe, acl.OfGroup(g.GroupID)) {
				continue
			}
			to := kmsg.NewListGroupsResponseGroup()
			to.Group, to.ProtocolType = g.GroupID, g.ProtocolType
			to.GroupState, to.GroupType = g.State, g.Type
			out.Groups = append(out.Groups, to)
		}
		return out, nil
	}), nil
}
