package api

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// noShareGroups has the code of a Kafka whose share.version is 0. The code alone would send its
// reader looking for another version of the client.
func noShareGroups() error {
	return refusef(kerr.UnsupportedVersion, "this server has no share groups; use a consumer group")
}

// ShareGroupHeartbeat (key 76): refused with UNSUPPORTED_VERSION.
func (s *Service) shareGroupHeartbeat(c *call, r *kmsg.ShareGroupHeartbeatRequest) (Reply, error) {
	out := kmsg.NewPtrShareGroupHeartbeatResponse()
	out.Version = c.Version
	err := noShareGroups()
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutGroup(r.GroupID)), textOf(err)
	return ready{Response: out}, nil
}

// ShareGroupDescribe (key 77): each group is refused with UNSUPPORTED_VERSION.
func (s *Service) shareGroupDescribe(c *call, r *kmsg.ShareGroupDescribeRequest) (Reply, error) {
	return inTurn(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrShareGroupDescribeResponse()
		out.Version = c.Version
		err := noShareGroups()
		text := textOf(err)
		for _, id := range r.GroupIDs {
			g := kmsg.NewShareGroupDescribeResponseGroup()
			g.GroupID = id
			g.ErrorCode, g.ErrorMessage = c.codeOf(err, aboutGroup(id)), text
			out.Groups = append(out.Groups, g)
		}
		return out, nil
	}), nil
}

// ShareFetch (key 78): refused with UNSUPPORTED_VERSION.
func (s *Service) shareFetch(c *call, r *kmsg.ShareFetchRequest) (Reply, error) {
	out := kmsg.NewPtrShareFetchResponse()
	out.Version = c.Version
	err := noShareGroups()
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutGroup(orEmpty(r.GroupID))), textOf(err)
	return ready{Response: out}, nil
}

// ShareAcknowledge (key 79): refused with UNSUPPORTED_VERSION.
func (s *Service) shareAcknowledge(c *call, r *kmsg.ShareAcknowledgeRequest) (Reply, error) {
	out := kmsg.NewPtrShareAcknowledgeResponse()
	out.Version = c.Version
	err := noShareGroups()
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutGroup(orEmpty(r.GroupID))), textOf(err)
	return ready{Response: out}, nil
}

// DescribeShareGroupOffsets (key 90): each group is refused with UNSUPPORTED_VERSION.
func (s *Service) describeShareGroupOffsets(
	c *call, r *kmsg.DescribeShareGroupOffsetsRequest,
) (Reply, error) {
	return inTurn(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrDescribeShareGroupOffsetsResponse()
		out.Version = c.Version
		err := noShareGroups()
		text := textOf(err)
		for _, asked := range r.Groups {
			g := kmsg.NewDescribeShareGroupOffsetsResponseGroup()
			g.GroupID = asked.GroupID
			g.ErrorCode, g.ErrorMessage = c.codeOf(err, aboutGroup(asked.GroupID)), text
			out.Groups = append(out.Groups, g)
		}
		return out, nil
	}), nil
}

// AlterShareGroupOffsets (key 91): refused with UNSUPPORTED_VERSION.
func (s *Service) alterShareGroupOffsets(
	c *call, r *kmsg.AlterShareGroupOffsetsRequest,
) (Reply, error) {
	out := kmsg.NewPtrAlterShareGroupOffsetsResponse()
	out.Version = c.Version
	err := noShareGroups()
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutGroup(r.GroupID)), textOf(err)
	return ready{Response: out}, nil
}

// DeleteShareGroupOffsets (key 92): refused with UNSUPPORTED_VERSION.
func (s *Service) deleteShareGroupOffsets(
	c *call, r *kmsg.DeleteShareGroupOffsetsRequest,
) (Reply, error) {
	out := kmsg.NewPtrDeleteShareGroupOffsetsResponse()
	out.Version = c.Version
	err := noShareGroups()
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutGroup(r.GroupID)), textOf(err)
	return ready{Response: out}, nil
}
