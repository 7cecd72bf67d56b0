package api

import (
	"context"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// unregisterWaitMax is below the default request timeout of Kafka's admin client. The request has
// no timeout of its own.
const unregisterWaitMax = 25 * time.Second

// UnregisterBroker (key 64) removes a broker that is gone.
//
// Behavior:
//   - A broker that is down and has no replica of any partition is removed for good, as by chronos
//     cluster remove. If that takes more than 25 s, the result is REQUEST_TIMED_OUT and the removal
//     continues.
//   - Any other registered broker gets INVALID_REQUEST. Kafka would unregister it and leave its
//     replicas assigned, but a removal here copies them and cannot be undone.
//   - An unknown ID gets BROKER_ID_NOT_REGISTERED.
func (s *Service) unregisterBroker(c *call, r *kmsg.UnregisterBrokerRequest) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrUnregisterBrokerResponse()
		out.Version = c.Version
		err := s.unregister(c.ctx, r.BrokerID)
		out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
		return out, nil
	}), nil
}

func (s *Service) unregister(ctx context.Context, node int32) error {
	v := s.recentView(ctx)
	switch {
	case v == nil && node == s.o.Replicas.NodeID():
		return refusef(kerr.InvalidRequest,
			"broker %d is the only broker and cannot be unregistered", node)
	case v == nil || v.Broker(node) == nil:
		return refusef(kerr.BrokerIDNotRegistered, "Broker ID %d is not currently registered", node)
	case v.IsAlive(node):
		return cannotUnregister(node, "is running")
	case hasPartitions(v.Image, node):
		return cannotUnregister(node, "still has replicas")
	}
	ctx, cancel := context.WithTimeout(ctx, unregisterWaitMax)
	defer cancel()
	if _, err := s.o.Cluster.Reassigner().Remove(ctx, []int32{node}, false); err != nil {
		return err
	}
	if s.awaitView(ctx, func(v *topology.View) bool { return v.Broker(node) == nil }) != nil {
		return refusef(kerr.RequestTimedOut, "the removal of broker %d has started and continues; "+
			"run chronos cluster remove %[1]d to see its progress", node)
	}
	return nil
}

// hasPartitions reports whether a broker has a replica of any partition.
func hasPartitions(image *metadata.Image, node int32) bool {
	return slices.ContainsFunc(image.ReplicaGroups(), func(g *metadata.ReplicaGroup) bool {
		_, isThere := g.ReplicaOn(node)
		return isThere && g.Partitions > 0
	})
}

func cannotUnregister(node int32, why string) error {
	return refusef(kerr.InvalidRequest, "broker %d %s, so it cannot be removed by this request; run "+
		"chronos cluster remove %[1]d, which first moves its replicas to other brokers", node, why)
}
