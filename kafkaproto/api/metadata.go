package api

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// autoCreateMax bounds the topics that one request may create. The rest get LEADER_NOT_AVAILABLE,
// on which clients ask again.
const autoCreateMax = 100

var errManyTopics = fmt.Errorf("%w: %d topics were created for this request", errLater,
	autoCreateMax)

// What a client may do when it asks and nobody is refused anything: one bit for each operation that
// Kafka knows of the resource (org.apache.kafka.common.acl.AclOperation).
const (
	topicOperations   = 1<<3 | 1<<4 | 1<<5 | 1<<6 | 1<<7 | 1<<8 | 1<<10 | 1<<11
	clusterOperations = 1<<5 | 1<<7 | 1<<8 | 1<<9 | 1<<10 | 1<<11 | 1<<12
	// operationsNotAsked stands for "not asked".
	operationsNotAsked = math.MinInt32
)

// Metadata (key 3): the brokers, and topics with their ids, partitions and leaders.
//
// Behavior:
//   - null topics are all topics, an empty list is none (in version 0 it is all).
//   - A topic that does not exist is created if the server and, from version 4, the request allow
//     it. It is durable and ready when the answer says so, where Kafka would first answer
//     LEADER_NOT_AVAILABLE; names that only the server may use are not created.
//   - Topics come in the order of the request, each once, or by name.
//   - An offline partition has no leader, LEADER_NOT_AVAILABLE and its replica among the offline
//     ones, as after a failed log directory in Kafka. So has every partition of a single node
//     whose disk hangs. A leader that fails to commit is not named.
//   - A broker whose metadata is stale because its disk hangs closes the connection.
//
// Version notes:
//   - v1: controller, internal; v2: cluster id; v5: offline replicas; v7: leader epoch
//   - v8: authorized operations, computed as if everything is allowed, which it is
//   - v9: flexible; v10: topic ids in the response; v12: in the request; v13: top-level error
func (s *Service) metadata(c *call, r *kmsg.MetadataRequest) (Reply, error) {
	// In turn, because it may create topics, and because a client expects to see what its own
	// earlier requests have created.
	answer := inTurn(func(*Waiter) (kmsg.Response, error) {
		if err := s.checkCurrent(); err != nil {
			return nil, err
		}
		out := kmsg.NewPtrMetadataResponse()
		out.Version, out.AuthorizedOperations = c.Version, operationsNotAsked
		defer func() { // Last, so that it has all whom the topics name.
			if s.describeBrokers(out); len(out.Topics) == 0 { // as admin clients ask
				out.ControllerID = s.respondingController(c, out.ControllerID)
			}
		}()
		if r.IncludeClusterAuthorizedOperations {
			out.AuthorizedOperations = clusterOperations
		}
		if err := checkMetadata(r); err != nil {
			refuseMetadata(c, out, r, err)
			return out, nil
		}
		if r.Topics == nil || c.Version == 0 && len(r.Topics) == 0 {
			for _, t := range s.o.Replicas.Image().Topics() {
				out.Topics = append(out.Topics, s.describeTopic(t))
			}
		} else {
			s.appendTopics(c, out, r)
		}
		for i := range out.Topics {
			if r.IncludeTopicAuthorizedOperations && out.Topics[i].ErrorCode == 0 {
				out.Topics[i].AuthorizedOperations = topicOperations
			}
		}
		return out, nil
	})
	if s.mayCreate(r) {
		return topicChange{answer}, nil
	}
	return answer, nil
}

// createsTopics reports whether the server and the request allow missing topics to be made.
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

// describeBrokers fills in what a response says of the cluster.
func (s *Service) describeBrokers(out *kmsg.MetadataResponse) {
	v := s.view()
	out.ClusterID, out.ControllerID = new(s.o.Replicas.Image().ClusterID()), s.controller(v)
	listed := map[int32]bool{-1: true}
	add := func(b broker) {
		to := kmsg.NewMetadataResponseBroker()
		to.NodeID, to.Host, to.Port, to.Rack = b.node, b.host, b.port, b.rack
		out.Brokers, listed[b.node] = append(out.Brokers, to), true
	}
	for _, b := range s.brokers(v) {
		add(b)
	}
	for i := 0; v != nil && i < len(out.Topics); i++ {
		for k := range out.Topics[i].Partitions {
			if leader := out.Topics[i].Partitions[k].Leader; !listed[leader] {
				if b, ok := s.findBroker(v, leader); ok {
					add(b)
				}
			}
		}
	}
}

// checkMetadata refuses what the version does not allow.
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
			return fmt.Errorf("%w: topic id in version %d", errInvalidRequest, r.Version)
		}
	}
	return nil
}

// refuseMetadata refuses a whole request: at its top if there is a place, and in every topic.
func refuseMetadata(
	c *call, out *kmsg.MetadataResponse, r *kmsg.MetadataRequest, err error,
) {
	out.ErrorCode = c.codeOf(err, aboutAll)
	for i := range r.Topics {
		name := r.Topics[i].Topic
		if name == nil {
			name = kmsg.StringPtr("") // It may be null from version 12 on only.
		}
		t := newTopic(name, r.Topics[i].TopicID)
		t.ErrorCode = out.ErrorCode
		out.Topics = append(out.Topics, t)
	}
}

// appendTopics answers for the topics of a request.
func (s *Service) appendTopics(
	c *call, out *kmsg.MetadataResponse, r *kmsg.MetadataRequest,
) {
	create := creator{s: s, call: c, allowed: s.createsTopics(r)}
	create.refused = !create.allowed && (r.Version < 4 || r.AllowAutoTopicCreation)
	if create.allowed {
		create.makeMissing(r)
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
			refused.IsInternal = isReserved(*t.Topic)
			out.Topics = append(out.Topics, refused)
			continue
		}
		out.Topics = append(out.Topics, s.describeTopic(topic))
	}
}

func (s *Service) topicByID(c *call, id [16]byte) kmsg.MetadataResponseTopic {
	topic := s.o.Replicas.Image().TopicByID(id)
	if topic == nil {
		out := newTopic(nil, id)
		out.ErrorCode = c.codeOf(errUnknownTopicID, aboutTopic("", id))
		return out
	}
	return s.describeTopic(topic)
}

// creator finds topics, and makes the missing ones if that is allowed.
type creator struct {
	s       *Service
	call    *call
	allowed bool
	refused bool             // by the server, not the request
	failed  map[string]error // why topics were not made
}

// isMissing reports whether a topic could be made.
func (c *creator) isMissing(name string) bool {
	return c.s.o.Replicas.Image().Topic(name) == nil && metadata.ValidTopicName(name) == nil &&
		!isReserved(name)
}

// makeMissing makes the topics of a request that are not there, together.
func (c *creator) makeMissing(r *kmsg.MetadataRequest) {
	c.failed = map[string]error{}
	var specs []replication.TopicSpec
	for i := range r.Topics {
		name := r.Topics[i].Topic
		if name == nil || r.Topics[i].TopicID != [16]byte{} || !c.isMissing(*name) {
			continue
		}
		if _, again := c.failed[*name]; again {
			continue
		}
		c.failed[*name] = errManyTopics
		if len(specs) < autoCreateMax {
			specs = append(specs, replication.TopicSpec{
				Name: *name, Partitions: -1, ReplicationFactor: -1,
			})
		}
	}
	if len(specs) == 0 {
		return
	}
	for i, made := range c.s.o.Replicas.CreateTopicsContext(context.Background(), specs, false) {
		c.failed[specs[i].Name] = made.Err
		if errors.Is(made.Err, cluster.ErrNoMajority) || errors.Is(made.Err, cluster.ErrNoQuorum) {
			c.failed[specs[i].Name] = fmt.Errorf("%w: %w", errLater, made.Err)
		}
		if made.Err == nil {
			c.call.changed("topic created", made.Topic)
		}
	}
}

func (c *creator) find(name string) (*metadata.Topic, error) {
	if topic := c.s.o.Replicas.Image().Topic(name); topic != nil {
		return topic, nil // Perhaps somebody else was quicker.
	}
	if err := metadata.ValidTopicName(name); err != nil {
		return nil, err
	}
	if err := c.failed[name]; err != nil {
		return nil, err
	}
	if c.refused && !isReserved(name) {
		c.call.notice(aboutTopic(name, [16]byte{}), clientlog.None,
			"there is no such topic, and auto-create-topics is off; create it")
	}
	return nil, fmt.Errorf("%w: topic %s", errUnknownTopic, name)
}

const offsetsTopicName = "__consumer_offsets"

// isReserved reports names that clients may not create: Kafka's internal topics, and ours.
func isReserved(name string) bool {
	switch name {
	case offsetsTopicName, "__transaction_state", "__share_group_state", "__cluster_metadata":
		return true
	}
	return strings.HasPrefix(name, "__chronos_")
}

func newTopic(name *string, id [16]byte) kmsg.MetadataResponseTopic {
	out := kmsg.NewMetadataResponseTopic()
	out.Topic, out.TopicID = name, id
	out.AuthorizedOperations = operationsNotAsked
	return out
}

// groupPlace is what the partitions of one replica group share.
type groupPlace struct {
	placed
	outOfService []metadata.PartitionNumber // at the leader; sorted
}

// isServedAlone reports whether a partition of a single node takes writes.
func (s *Service) isServedAlone(id metadata.TopicID, index int32) bool {
	if s.o.Stalls.Stall() > 0 {
		return false
	}
	_, err := s.o.Replicas.Partition(id, index)
	return err == nil
}

func (s *Service) describeTopic(t *metadata.Topic) kmsg.MetadataResponseTopic {
	out := newTopic(kmsg.StringPtr(t.Name), t.ID)
	out.IsInternal = t.Internal
	out.Partitions = make([]kmsg.MetadataResponseTopicPartition, len(t.Partitions))
	v, byGroup := s.view(), map[metadata.ReplicaGroupID]groupPlace{}
	for i := range t.Partitions {
		at, ok := byGroup[t.Partitions[i].Group]
		if !ok {
			at.placed = placeOf(v, t, int32(i))
		}
		if v != nil && !ok {
			if at.leader != -1 {
				at.leader, at.outOfService = v.Writable(t.Partitions[i].Group)
			}
			byGroup[t.Partitions[i].Group] = at
		}
		_, isOffline := slices.BinarySearch(at.outOfService, t.Partitions[i].Number)
		if isOffline || v == nil && !s.isServedAlone(t.ID, int32(i)) {
			at.leader, at.inSync, at.offline = -1, nil, at.replicas
		}
		p := &out.Partitions[i]
		p.Default()
		p.Partition, p.Leader, p.LeaderEpoch = int32(i), at.leader, at.epoch
		p.Replicas, p.ISR, p.OfflineReplicas = at.replicas, at.inSync, at.offline
		if at.leader == -1 {
			p.ErrorCode = kerr.LeaderNotAvailable.Code
		}
	}
	return out
}
