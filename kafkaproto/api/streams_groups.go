package api

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// noStreamsGroups returns an error with the code that Kafka uses when streams.version is 0.
func noStreamsGroups() error {
	return refusef(kerr.UnsupportedVersion,
		"this server does not support streams groups; set group.protocol=classic")
}

// StreamsGroupHeartbeat (key 88) always fails with UNSUPPORTED_VERSION.
func (s *Service) streamsGroupHeartbeat(
	c *call, r *kmsg.StreamsGroupHeartbeatRequest,
) (Reply, error) {
	out := kmsg.NewPtrStreamsGroupHeartbeatResponse()
	out.Version = c.Version
	out.Status = []kmsg.StreamsGroupHeartbeatResponseStatus{} // Empty rather than null, as in Kafka.
	err := noStreamsGroups()
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutGroup(r.Group)), textOf(err)
	return ready{Response: out}, nil
}

// StreamsGroupDescribe (key 89) rejects each group with UNSUPPORTED_VERSION.
func (s *Service) streamsGroupDescribe(
	c *call, r *kmsg.StreamsGroupDescribeRequest,
) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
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

// StreamsGroupTopologyDescriptionUpdate (key 93) always fails with UNSUPPORTED_VERSION.
func (s *Service) streamsTopologyUpdate(
	c *call, r *kmsg.StreamsGroupTopologyDescriptionUpdateRequest,
) (Reply, error) {
	out := kmsg.NewPtrStreamsGroupTopologyDescriptionUpdateResponse()
	out.Version = c.Version
	err := noStreamsGroups()
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutGroup(r.Group)), textOf(err)
	return ready{Response: out}, nil
}
