package api

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// noStreamsGroups has the code of a Kafka whose streams.version is 0.
func noStreamsGroups() error {
	return refusef(kerr.UnsupportedVersion,
		"this server has no streams groups; set group.protocol=classic")
}

// StreamsGroupHeartbeat (key 88): refused with UNSUPPORTED_VERSION.
func (s *Service) streamsGroupHeartbeat(
	c *call, r *kmsg.StreamsGroupHeartbeatRequest,
) (Reply, error) {
	out := kmsg.NewPtrStreamsGroupHeartbeatResponse()
	out.Version = c.Version
	out.Status = []kmsg.StreamsGroupHeartbeatResponseStatus{} // Empty as Kafka's, not null.
	err := noStreamsGroups()
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutGroup(r.Group)), textOf(err)
	return ready{Response: out}, nil
}

// StreamsGroupDescribe (key 89): each group is refused with UNSUPPORTED_VERSION.
func (s *Service) streamsGroupDescribe(
	c *call, r *kmsg.StreamsGroupDescribeRequest,
) (Reply, error) {
	return inTurn(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrStreamsGroupDescribeResponse()
		out.Version = c.Version
		err := noStreamsGroups()
		text := textOf(err)
		for _, id := range r.Groups {
			g := kmsg.NewStreamsGroupDescribeResponseGroup()
			g.Group = id
			g.ErrorCode, g.ErrorMessage = c.codeOf(err, aboutGroup(id)), text
			out.Groups = append(out.Groups, g)
		}
		return out, nil
	}), nil
}

// StreamsGroupTopologyDescriptionUpdate (key 93): refused with UNSUPPORTED_VERSION.
func (s *Service) streamsTopologyUpdate(
	c *call, r *kmsg.StreamsGroupTopologyDescriptionUpdateRequest,
) (Reply, error) {
	out := kmsg.NewPtrStreamsGroupTopologyDescriptionUpdateResponse()
	out.Version = c.Version
	err := noStreamsGroups()
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutGroup(r.Group)), textOf(err)
	return ready{Response: out}, nil
}
