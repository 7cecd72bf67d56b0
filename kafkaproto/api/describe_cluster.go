package api

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// Endpoint types that a client can request (org.apache.kafka.common.message).
const (
	endpointBrokers     = 1
	endpointControllers = 2
)

// DescribeCluster (key 60) gives admin clients the same broker list as Metadata.
//
// Behavior:
//   - There are no separate controller endpoints. A request for them gets MISMATCHED_ENDPOINT_TYPE,
//     as it would from a Kafka broker.
//
// Version notes:
//   - v1: endpoint type; v2: fenced brokers (a broker that is down is reported as fenced)
func (s *Service) describeCluster(c *call, r *kmsg.DescribeClusterRequest) (Reply, error) {
	out := kmsg.NewPtrDescribeClusterResponse()
	out.Version = c.Version
	out.ClusterID = s.o.Replicas.Image().ClusterID()
	out.ClusterAuthorizedOperations = operationsOmitted
	if err := checkEndpoint(r); err != nil {
		out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
		return ready{Response: out}, nil
	}
	v := s.view()
	out.ControllerID = s.controller(c, v)
	serving := s.brokers(c, v)
	for _, b := range serving {
		out.Brokers = append(out.Brokers, describedBroker(b, false))
	}
	for i := 0; r.IncludeFencedBrokers && v != nil && i < len(v.Brokers); i++ {
		if b, ok := s.findBroker(c, v, v.Brokers[i].Node); ok && !slices.Contains(serving, b) {
			out.Brokers = append(out.Brokers, describedBroker(b, true))
		}
	}
	if r.IncludeClusterAuthorizedOperations {
		out.ClusterAuthorizedOperations = c.operations(acl.OfCluster())
	}
	return ready{Response: out}, nil
}

func describedBroker(b broker, isFenced bool) kmsg.DescribeClusterResponseBroker {
	to := kmsg.NewDescribeClusterResponseBroker()
	to.NodeID, to.Host, to.Port, to.Rack, to.IsFenced = b.node, b.host, b.port, b.rack, isFenced
	return to
}

func checkEndpoint(r *kmsg.DescribeClusterRequest) error {
	switch {
	case r.Version < 1, r.EndpointType == endpointBrokers:
		return nil
	case r.EndpointType == endpointControllers:
		return refusef(kerr.MismatchedEndpointType, "The request was sent to an endpoint of type BROKER,"+
			" but we wanted an endpoint of type CONTROLLER")
	default:
		return refusef(kerr.UnsupportedEndpointType, "Unsupported endpoint type %d", r.EndpointType)
	}
}
