package api

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// UnregisterBroker (key 64) requests the permanent removal of a broker.
//
// Behavior:
//   - Brokers cannot be removed. A registered ID gets INVALID_REQUEST, and any other ID gets
//     BROKER_ID_NOT_REGISTERED.
func (s *Service) unregisterBroker(c *call, r *kmsg.UnregisterBrokerRequest) (Reply, error) {
	out := kmsg.NewPtrUnregisterBrokerResponse()
	out.Version = c.Version
	err := refusef(kerr.BrokerIDNotRegistered, "Broker ID %d is not currently registered", r.BrokerID)
	if v := s.view(); v != nil && v.Broker(r.BrokerID) != nil {
		err = cannotRemoveBroker(r.BrokerID)
	} else if r.BrokerID == s.o.Replicas.NodeID() {
		err = refusef(kerr.InvalidRequest,
			"broker %d is the only broker and cannot be unregistered", r.BrokerID)
	}
	out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
	return ready{Response: out}, nil
}

func cannotRemoveBroker(node int32) error {
	return refusef(kerr.InvalidRequest, "broker %d cannot be removed from its cluster; to replace "+
		"its machine, start a new broker with --node-id %d and an empty data directory", node, node)
}
