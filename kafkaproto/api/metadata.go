package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// autoCreateMax limits the topics that one request may auto-create. Further topics get
// LEADER_NOT_AVAILABLE, which clients retry.
const autoCreateMax = 100

var errManyTopics = fmt.Errorf("%w: one request can auto-create at most %d topics", errRetryLater,
	autoCreateMax)

// Metadata (key 3) returns the brokers, and topics with their IDs, partitions and leaders.
//
// Behavior:
//   - A null topic list selects all topics. An empty list selects none, except in version 0, where
//     it selects all.
//   - An unknown topic is created if the server and (from version 4) the request allow it. The
//     topic is durable and ready in the same response, whereas Kafka first returns
//     LEADER_NOT_AVAILABLE. Reserved names are not auto-created.
//   - Topics are returned in request order without duplicates, or sorted by name if all are
//     selected.
//   - An offline partition is reported with no leader, LEADER_NOT_AVAILABLE and offline replicas,
//     as after a log directory failure in Kafka. So is every partition of a single node whose disk
//     is stalled. A leader that cannot commit is not advertised.
//   - A moving partition lists its target replicas, and then those that are being removed.
//   - A broker whose metadata is stale because its disk is stalled closes the connection.
//   - An isolated broker names no controller and creates no topic. See also checkIsolation.
//
// Version notes:
//   - v1: controller, internal; v2: cluster ID; v5: offline replicas; v7: leader epoch
//   - v8: authorized operations
//   - v9: flexible; v10: topic IDs in the response; v12: in the request; v13: top-level error
func (s *Service) metadata(c *call, r *kmsg.MetadataRequest) (Reply, error) {
	// The reply is deferred because it may create topics, and because a client expects to see the
	// topics that its earlier requests created.
	reply := deferredReply(func(*Waiter) (kmsg.Response, error) {
		if err := s.checkCurrent(); err != nil {
			return nil, err
		}
		out := kmsg.NewPtrMetadataResponse()
		out.Version, out.AuthorizedOperations = c.Version, operationsOmitted
		defer func() { // Runs last, so that the broker list includes every leader in the response.
			s.describeBrokers(c, out)
			if len(out.Topics) == 0 { // typical of admin clients
				out.ControllerID = s.respondingController(c, out.ControllerID)
			}
		}()
		if r.IncludeClusterAuthorizedOperations {
			out.AuthorizedOperations = c.operations(acl.OfCluster())
		}
		if err := checkMetadata(r); err != nil {
			refuseMetadata(c, out, r, err)
			return out, nil
		}
		if r.Topics == nil || c.Version == 0 && len(r.Topics) == 0 {
			for _, t := range s.o.Replicas.Image().Topics() {
				if c.mayDescribeTopic(t.Name) {
					out.Topics = append(out.Topics, s.describeTopic(c, t))
				}
			}
		} else {
			s.appendTopics(c, out, r)
		}
		for i := range out.Topics {
			if r.IncludeTopicAuthorizedOperations && s.reportsOperations(out.Topics[i].ErrorCode) {
				out.Topics[i].AuthorizedOperations = c.operations(acl.OfTopic(*out.Topics[i].Topic))
			}
		}
		return out, nil
	})
	if s.mayCreate(r) {
		return topicChange{reply}, nil
	}
	return reply, nil
}

// reportsOperations reports whether a topic with the given error code has authorized operations.
// With ACLs a missing topic has them too, as in Kafka, so that a client can tell if it may create
// the topic.
func (s *Service) reportsOperations(code int16) bool {
	return code == 0 || code == kerr.UnknownTopicOrPartition.Code && s.o.Authorizer.Mode() != authz.Off
}

// createsTopics reports whether both the server and the request allow topic auto-creation.
func (s *Service) createsTopics(r *kmsg.MetadataRequest) bool {
	return s.o.AutoCreate && (r.Version < 4 || r.AllowAutoTopicCreation)
}

// mayCreate reports whether a request would create topics now.
func (s *Service) mayCreate(r *kmsg.MetadataRequest) bool {
	if !s.createsTopics(r) {
		return false
	}
	image := s.o.Replicas.Image()
	for i := range r.Topics {
		if name := r.Topics[i].Topic; name != nil && image.Topic(*name) == nil {
			return true
		}
	}
	return false
}

// describeBrokers fills in the cluster ID, the controller and the broker list.
func (s *Service) describeBrokers(c *call, out *kmsg.MetadataResponse) {
	v := s.view()
	out.ClusterID, out.ControllerID = new(s.o.Replicas.Image().ClusterID()), s.controller(c, v)
	listed := map[int32]bool{-1: true}
	add := func(b broker) {
		to := kmsg.NewMetadataResponseBroker()
		to.NodeID, to.Host, to.Port, to.Rack = b.node, b.host, b.port, b.rack
		out.Brokers, listed[b.node] = append(out.Brokers, to), true
	}
	for _, b := range s.brokers(c, v) {
		add(b)
	}
	for i := 0; v != nil && i < len(out.Topics); i++ {
		for k := range out.Topics[i].Partitions {
			if leader := out.Topics[i].Partitions[k].Leader; !listed[leader] {
				if b, ok := s.findBroker(c, v, leader); ok {
					add(b)
				}
			}
		}
	}
}

// checkMetadata rejects topic IDs and null topic names before version 12.
func checkMetadata(r *kmsg.MetadataRequest) error {
	for i := range r.Topics {
		t := &r.Topics[i]
		if r.Version >= 12 {
			continue
		}
		if t.Topic == nil {
			return fmt.Errorf("%w: topic name is null in version %d", errInvalidRequest, r.Version)
		}
		if t.TopicID != [16]byte{} {
			return fmt.Errorf("%w: topic IDs are not supported in version %d", errInvalidRequest, r.Version)
		}
	}
	return nil
}

// refuseMetadata rejects a whole request. It also sets the error on every topic, because older
// versions have no top-level error.
func refuseMetadata(
	c *call, out *kmsg.MetadataResponse, r *kmsg.MetadataRequest, err error,
) {
	out.ErrorCode = c.codeOf(err, aboutAll)
	for i := range r.Topics {
		name := r.Topics[i].Topic
		if name == nil {
			name = new("") // The name is nullable only from version 12.
		}
		t := newTopic(name, r.Topics[i].TopicID)
		t.ErrorCode = out.ErrorCode
		out.Topics = append(out.Topics, t)
	}
}

// appendTopics adds the requested topics to out, auto-creating them if allowed.
func (s *Service) appendTopics(
	c *call, out *kmsg.MetadataResponse, r *kmsg.MetadataRequest,
) {
	create := autoCreator{s: s, call: c, allowed: s.createsTopics(r)}
	create.refused = !create.allowed && (r.Version < 4 || r.AllowAutoTopicCreation)
	if create.allowed {
		create.createMissing(r)
	}
	for i := range r.Topics {
		t := &r.Topics[i]
		if t.Topic == nil || t.TopicID != [16]byte{} {
			out.Topics = append(out.Topics, s.topicByID(c, t.TopicID))
			continue
		}
		topic, err := create.find(*t.Topic)
		if err != nil {
			refused := newTopic(t.Topic, [16]byte{})
			refused.ErrorCode = c.codeOf(err, aboutTopic(*t.Topic, [16]byte{}))
			refused.IsInternal = metadata.IsReservedTopic(*t.Topic) && !isDenial(err)
			out.Topics = append(out.Topics, refused)
			continue
		}
		out.Topics = append(out.Topics, s.describeTopic(c, topic))
	}
}

func (s *Service) topicByID(c *call, id [16]byte) kmsg.MetadataResponseTopic {
	topic, err := c.authorizedTopic(acl.Describe, s.o.Replicas.Image(), true, "", id)
	if err != nil {
		out := newTopic(nil, id)
		out.ErrorCode = c.codeOf(err, aboutTopic("", id))
		return out
	}
	return s.describeTopic(c, topic)
}

// autoCreator looks up the topics of one request and creates missing ones if allowed.
type autoCreator struct {
	s       *Service
	call    *call
	allowed bool
	refused bool             // the request allows creation, but the server does not
	failed  map[string]error // creation errors by topic name
}

// isMissing reports whether a topic does not exist, and the client may know that.
func (c *autoCreator) isMissing(name string) bool {
	return c.s.o.Replicas.Image().Topic(name) == nil && c.call.mayDescribeTopic(name)
}

// createMissing creates the missing topics of a request in a single call.
func (c *autoCreator) createMissing(r *kmsg.MetadataRequest) {
	c.failed = map[string]error{}
	var specs []replication.TopicSpec
	for i := range r.Topics {
		name := r.Topics[i].Topic
		if name == nil || r.Topics[i].TopicID != [16]byte{} || !c.isMissing(*name) {
			continue
		}
		if _, dup := c.failed[*name]; dup {
			continue
		}
		c.failed[*name] = c.call.authorizeCreation(*name)
		if c.failed[*name] != nil || metadata.ValidTopicName(*name) != nil ||
			metadata.IsReservedTopic(*name) {
			continue
		}
		if c.s.isIsolated() { // Waiting for the quorum would keep the client from moving on.
			c.failed[*name] = fmt.Errorf("%w: %w", errRetryLater, cluster.ErrNoMetadataQuorum)
			continue
		}
		c.failed[*name] = errManyTopics
		if len(specs) < autoCreateMax {
			specs = append(specs, replication.TopicSpec{
				Name: *name, Partitions: -1, ReplicationFactor: -1, Creator: c.call.client.Principal,
			})
		}
	}
	if len(specs) == 0 {
		return
	}
	for i, result := range c.s.o.Replicas.CreateTopicsContext(context.Background(), specs, false) {
		c.failed[specs[i].Name] = result.Err
		c.call.auditTopic(result.Err, acl.Create, specs[i].Name, "topic auto-created")
		if errors.Is(result.Err, cluster.ErrNoMetadataQuorum) ||
			errors.Is(result.Err, topology.ErrNoQuorum) || errors.Is(result.Err, metadata.ErrTopicIncoming) {
			c.failed[specs[i].Name] = fmt.Errorf("%w: %w", errRetryLater, result.Err)
		}
		if result.Err == nil {
			c.call.logTopicChange("topic created", result.Topic)
		}
	}
}

func (c *autoCreator) find(name string) (*metadata.Topic, error) {
	if err := c.call.authorize(acl.Describe, acl.OfTopic(name)); err != nil {
		return nil, err
	}
	if topic := c.s.o.Replicas.Image().Topic(name); topic != nil {
		return topic, nil // Another client may have created it first.
	}
	if err := cmp.Or(c.failed[name], metadata.ValidTopicName(name)); err != nil {
		return nil, err
	}
	if c.refused && !metadata.IsReservedTopic(name) {
		c.call.notice(aboutTopic(name, [16]byte{}), clientlog.None,
			"there is no such topic, and auto-create-topics is off; create it")
	}
	return nil, fmt.Errorf("%w: topic %s", errUnknownTopic, name)
}

const offsetsTopicName = "__consumer_offsets"

func newTopic(name *string, id [16]byte) kmsg.MetadataResponseTopic {
	out := kmsg.NewMetadataResponseTopic()
	out.Topic, out.TopicID = name, id
	out.AuthorizedOperations = operationsOmitted
	return out
}

// groupPlacement is the placement shared by all partitions of one Raft group.
type groupPlacement struct {
	placement
	outOfService []metadata.PartitionNumber // partitions offline on the leader; sorted
	listenerCode int16                      // the error code if the leader lacks the listener
}

// isWritableLocally reports whether a partition of a single-node server accepts writes.
func (s *Service) isWritableLocally(id metadata.TopicID, index int32) bool {
	if s.o.Stalls.Stall() > 0 {
		return false
	}
	_, err := s.o.Replicas.Partition(id, index)
	return err == nil
}

func (s *Service) describeTopic(c *call, t *metadata.Topic) kmsg.MetadataResponseTopic {
	out := newTopic(new(t.Name), t.ID)
	out.IsInternal = t.Internal
	out.Partitions = make([]kmsg.MetadataResponseTopicPartition, len(t.Partitions))
	v, byGroup := s.view(), map[metadata.ReplicaGroupID]groupPlacement{}
	moving := s.reassignments(v)
	if c.session.isDirect { // The HTTP API derives the replication factor from the replicas.
		moving = nil
	}
	for i := range t.Partitions {
		var id metadata.ReplicaGroupID
		if v != nil {
			id = v.GroupOf(t, int32(i))
		}
		at, ok := byGroup[id]
		if !ok {
			at.placement = placementOf(v, t, int32(i))
		}
		if v != nil && !ok {
			if at.leader != -1 {
				at.leader, at.outOfService = v.Writable(at.group)
			}
			if v.Broker(at.leader) != nil && !s.hasListener(c, v, at.leader) {
				at.listenerCode, at.leader = c.missingListener(t, at.leader), -1
			}
			byGroup[id] = at
		}
		if m, ok := moving[t.Partitions[i].Number]; ok {
			at.setReplicas(v, m.Replicas) // See listedPlacement.
		}
		_, isOffline := slices.BinarySearch(at.outOfService, t.Partitions[i].Number)
		if isOffline || v == nil && !s.isWritableLocally(t.ID, int32(i)) {
			at.leader, at.inSync, at.offline = -1, nil, at.replicas
		}
		p := &out.Partitions[i]
		p.Default()
		p.Partition, p.Leader, p.LeaderEpoch = int32(i), at.leader, at.epoch
		p.Replicas, p.ISR, p.OfflineReplicas = at.replicas, at.inSync, at.offline
		if at.leader == -1 {
			p.ErrorCode = cmp.Or(at.listenerCode, kerr.LeaderNotAvailable.Code)
		}
	}
	return out
}
