package api

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// UnregisterBroker (key 64): forget a node that is gone for good.
//
// Behavior:
//   - No broker can be removed: the id of one gets INVALID_REQUEST, every other id
//     BROKER_ID_NOT_REGISTERED.
func (s *Service) unregisterBroker(c *call, r *kmsg.UnregisterBrokerRequest) (Reply, error) {
	out := kmsg.NewPtrUnregisterBrokerResponse()
	out.Version = c.Version
	err := refusef(kerr.BrokerIDNotRegistered, "Broker ID %d is not currently registered", r.BrokerID)
	if v := s.view(); v != nil && v.Broker(r.BrokerID) != nil {
		err = staysInCluster(r.BrokerID)
	} else if r.BrokerID == s.o.Replicas.NodeID() {
		err = refusef(kerr.InvalidRequest,
			"broker %d is this server, the only one; stop it first", r.BrokerID)
	}
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
	return ready{Response: out}, nil
}

func staysInCluster(node int32) error {
	return refusef(kerr.InvalidRequest, "broker %d cannot be removed from its cluster; to replace"+
		" its machine, start one with --node-id %d and an empty data directory", node, node)
}
