package api

import (
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// Kinds of coordinators.
const (
	coordinatorGroup       = 0
	coordinatorTransaction = 1
	coordinatorShare       = 2
)

const coordinatorShareSince = 6

// shareKey matches a share coordinator key: a group ID, which may contain colons, a base64 topic ID
// and a partition.
var shareKey = regexp.MustCompile(`^((?s).+):[\w-]{22}:\d{1,10}$`)

func groupOfShareKey(key string) (string, error) {
	if parts := shareKey.FindStringSubmatch(key); parts != nil {
		return parts[1], nil
	}
	return "", fmt.Errorf("%w: the key must have the form GROUP:TOPIC_ID:PARTITION", errInvalidRequest)
}

// FindCoordinator (key 10) returns the coordinator of a group or transactional ID.
//
// Behavior:
//   - The coordinator is the leader of the ID's partition of the internal topic. In a cluster, the
//     first request creates that topic. Unknown key types get INVALID_REQUEST.
//   - On a single node too, the first request for a group creates __consumer_offsets.
//   - A share key, GROUP:TOPIC_ID:PARTITION, resolves to the group's coordinator, which stores the
//     share state.
//
// Version notes:
//   - v1: key type and error message; v3: flexible; v4: multiple keys; v6: share groups
func (s *Service) findCoordinator(c *call, r *kmsg.FindCoordinatorRequest) (Reply, error) {
	// The reply is deferred because the response for many keys is large.
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrFindCoordinatorResponse()
		out.Version = c.Version
		err := checkCoordinator(r)
		if mayFindGroup(c, r) {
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

func coordinatorKeys(r *kmsg.FindCoordinatorRequest) []string {
	if r.Version < 4 {
		return []string{r.CoordinatorKey}
	}
	return r.CoordinatorKeys
}

// mayFindGroup reports whether the request names a group that the client may describe.
func mayFindGroup(c *call, r *kmsg.FindCoordinatorRequest) bool {
	keys := coordinatorKeys(r)
	return r.CoordinatorType == coordinatorGroup &&
		slices.ContainsFunc(keys, func(key string) bool { return c.may(acl.Describe, acl.OfGroup(key)) })
}

func authorizeCoordinator(c *call, key string, kind int8) error {
	switch kind {
	case coordinatorGroup:
		return c.authorize(acl.Describe, acl.OfGroup(key))
	case coordinatorTransaction:
		return c.authorize(acl.Describe, acl.OfTransactionalID(key))
	default:
		return c.authorize(acl.ClusterAction, acl.OfCluster())
	}
}

// createOffsetsTopic creates __consumer_offsets on a single node. A failure does not fail the
// request: the node is the coordinator in any case, and a group's first write retries and reports
// the error.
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

// coordinator resolves one key. *shared holds an error that applies to all remaining keys.
func (s *Service) coordinator(
	c *call, key string, kind int8, shared *error,
) kmsg.FindCoordinatorResponseCoordinator {
	out := kmsg.NewFindCoordinatorResponseCoordinator()
	out.Key = key
	node, err := s.o.Replicas.NodeID(), *shared
	if err == nil {
		err = authorizeCoordinator(c, key, kind)
	}
	if err == nil && kind == coordinatorShare {
		key, err = groupOfShareKey(key)
	}
	if err == nil && s.o.Cluster != nil {
		node, err = s.o.Cluster.FindCoordinator(key, kind == coordinatorTransaction)
	}
	if errors.Is(err, cluster.ErrNoMetadataQuorum) {
		*shared = err // Avoid repeating the wait for every remaining key.
	}
	b, ok := s.findBroker(c, s.view(), node)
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
