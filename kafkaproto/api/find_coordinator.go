package api

import (
	"errors"
	"fmt"
	"regexp"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/replication/cluster"
)

// Kinds of coordinators.
const (
	coordinatorGroup       = 0
	coordinatorTransaction = 1
	coordinatorShare       = 2
)

const coordinatorShareSince = 6

// shareKey has a group's id, which may have colons, a topic's id in base64, and a partition.
var shareKey = regexp.MustCompile(`^((?s).+):[\w-]{22}:\d{1,10}$`)

func groupOfShareKey(key string) (string, error) {
	if parts := shareKey.FindStringSubmatch(key); parts != nil {
		return parts[1], nil
	}
	return "", fmt.Errorf("%w: want the key GROUP:TOPIC_ID:PARTITION", errInvalidRequest)
}

// FindCoordinator (key 10): the node that coordinates a group, or a transactional id.
//
// Behavior:
//   - It is who leads the id's partition of the internal topic, which in a cluster is made by the
//     first request. Other kinds get INVALID_REQUEST.
//   - On a single node too, the first request for a group creates __consumer_offsets.
//   - The state of a share group's partition, GROUP:TOPIC_ID:PARTITION, is with the group.
//
// Version notes:
//   - v1: kind and error message; v3: flexible; v4: many keys; v6: share groups
func (s *Service) findCoordinator(c *call, r *kmsg.FindCoordinatorRequest) (Reply, error) {
	// In turn, because the answer to many keys is large.
	return inTurn(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrFindCoordinatorResponse()
		out.Version = c.Version
		err := checkCoordinator(r)
		if r.CoordinatorType == coordinatorGroup {
			s.createOffsetsTopic()
		}
		if c.Version < 4 {
			one := s.coordinator(c, r.CoordinatorKey, r.CoordinatorType, &err)
			out.ErrorCode, out.ErrorMessage = one.ErrorCode, one.ErrorMessage
			out.NodeID, out.Host, out.Port = one.NodeID, one.Host, one.Port
			return out, nil
		}
		for _, key := range r.CoordinatorKeys {
			out.Coordinators = append(out.Coordinators, s.coordinator(c, key, r.CoordinatorType, &err))
		}
		return out, nil
	}), nil
}

// createOffsetsTopic does not fail the request. A single node is the coordinator in any case, and a
// group's first write tries again and reports the error.
func (s *Service) createOffsetsTopic() {
	if s.o.Cluster != nil || s.o.CreateOffsetsTopic == nil {
		return
	}
	if err := s.o.CreateOffsetsTopic(); err != nil {
		s.log.Debug("the offsets topic cannot be created yet", zap.Error(err))
	}
}

func checkCoordinator(r *kmsg.FindCoordinatorRequest) error {
	if r.CoordinatorType == coordinatorGroup || r.CoordinatorType == coordinatorTransaction ||
		r.CoordinatorType == coordinatorShare && r.Version >= coordinatorShareSince {
		return nil
	}
	return fmt.Errorf("%w: coordinators of type %d are not supported by this version",
		errInvalidRequest, r.CoordinatorType)
}

// coordinator answers for one key. An error for all keys stays in shared.
func (s *Service) coordinator(
	c *call, key string, kind int8, shared *error,
) kmsg.FindCoordinatorResponseCoordinator {
	out := kmsg.NewFindCoordinatorResponseCoordinator()
	out.Key = key
	node, err := s.o.Replicas.NodeID(), *shared
	if err == nil && kind == coordinatorShare {
		key, err = groupOfShareKey(key)
	}
	if err == nil && s.o.Cluster != nil {
		node, err = s.o.Cluster.FindCoordinator(key, kind == coordinatorTransaction)
	}
	if errors.Is(err, cluster.ErrNoMajority) {
		*shared = err // Each key would wait as long.
	}
	b, ok := s.findBroker(s.view(), node)
	if err == nil && !ok {
		err = groups.ErrCoordinatorNotAvailable
	}
	if err != nil {
		out.ErrorCode, out.ErrorMessage = c.codeOf(err, aboutAll), textOf(err)
		out.NodeID, out.Port = -1, -1
		return out
	}
	out.NodeID, out.Host, out.Port = b.node, b.host, b.port
	return out
}
