package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// DeleteGroups (key 42) deletes empty groups and their offsets.
//
// Behavior:
//   - A successful response means that the deletion is durable.
//   - A group with members gets NON_EMPTY_GROUP. An unknown group gets GROUP_ID_NOT_FOUND.
//   - A duplicate group appears once in the response, as in Kafka.
//
// Version notes:
//   - v2: flexible; v3: error messages
func (s *Service) deleteGroups(c *call, r *kmsg.DeleteGroupsRequest) (Reply, error) {
	return deferredReply(func(w *Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrDeleteGroupsResponse()
		out.Version = c.Version
		for _, id := range r.Groups {
			g := kmsg.NewDeleteGroupsResponseGroup()
			g.Group = id
			out.Groups = append(out.Groups, g)
		}
		// Start all deletions before waiting for any, so that they share a commit.
		results := make([]chan error, len(out.Groups))
		for i := range out.Groups {
			results[i] = make(chan error, 1)
			group := acl.OfGroup(out.Groups[i].Group)
			if err := c.authorize(acl.Delete, group); err != nil {
				results[i] <- err
				continue
			}
			s.o.Groups.DeleteGroup(group.Name, func(err error) {
				c.auditChange(err, acl.Delete, group, "group deleted")
				results[i] <- err
			})
		}
		for i := range out.Groups {
			select {
			case err := <-results[i]:
				g := &out.Groups[i]
				g.ErrorCode, g.ErrorMessage = c.codeOf(err, aboutGroup(g.Group)), textOf(err)
			case <-w.Ctx.Done():
				return nil, w.Ctx.Err()
			}
		}
		return out, nil
	}), nil
}
