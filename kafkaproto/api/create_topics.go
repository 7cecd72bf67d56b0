package api

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// CreateTopics (key 19): make topics.
//
// Behavior:
//   - A topic is durable and ready when the answer says so; the timeout bounds the wait for other
//     brokers.
//   - Names that only the server may use are refused with INVALID_TOPIC_EXCEPTION.
//   - A name that stands twice in one request gets INVALID_REQUEST, once, and is not created.
//   - More than 10,000 partitions in one request get POLICY_VIOLATION, as in Kafka.
//   - In a cluster 2 replicas make 3, and the answer says so; so does a list of two brokers.
//   - validate_only says what would happen and changes nothing.
//
// Version notes:
//   - v4: clients may send -1 for the default number of partitions or replicas. Kafka takes it in
//     each version, and some clients send it in v3 already
//   - v5: flexible, answers with the configs
//   - v6: THROTTLING_QUOTA_EXCEEDED; v7: answers with the topic id
func (s *Service) createTopics(c *call, r *kmsg.CreateTopicsRequest) (Reply, error) {
	return topicChange{func(w *Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrCreateTopicsResponse()
		out.Version = c.Version
		named := map[string]int{}
		for i := range r.Topics {
			named[r.Topics[i].Topic]++
		}
		tooMany := checkTotal(r)
		r.Topics = merged(r.Topics,
			func(t *kmsg.CreateTopicsRequestTopic) string { return t.Topic }, last)
		// A client that does not stay for the answer still gets its topics.
		ctx, cancel := s.within(context.WithoutCancel(c.ctx), r.TimeoutMillis)
		defer cancel()
		for i, made := range s.createEach(ctx, r, named, tooMany, mutations{c, w, 6}) {
			t := &r.Topics[i]
			to := kmsg.NewCreateTopicsResponseTopic()
			to.Topic = t.Topic
			topic, err := made.Topic, made.Err
			if err != nil {
				to.ErrorCode, to.ErrorMessage = c.codeOf(err, aboutTopic(t.Topic, [16]byte{})), textOf(err)
				to.NumPartitions, to.ReplicationFactor = -1, -1
			} else {
				s.describeCreated(&to, topic, made.Copies)
				if !r.ValidateOnly {
					c.changed("topic created", topic)
				}
			}
			out.Topics = append(out.Topics, to)
		}
		return out, nil
	}}, nil
}

// createdPartitionsMax is Kafka's ReplicationControlManager.MAX_PARTITIONS_PER_BATCH.
const createdPartitionsMax = 10_000

// checkTotal bounds the partitions of one request; those of a default count as one.
func checkTotal(r *kmsg.CreateTopicsRequest) error {
	total := int64(0)
	for i := range r.Topics {
		total += int64(partitionsOf(&r.Topics[i]))
	}
	if total > createdPartitionsMax {
		return fmt.Errorf("%w: %d partitions in one request; at most %d are created at a time",
			errPolicy, total, createdPartitionsMax)
	}
	return nil
}

func partitionsOf(t *kmsg.CreateTopicsRequestTopic) int {
	return max(int(t.NumPartitions), len(t.ReplicaAssignment), 1)
}

// createEach makes the topics of a request together, but for those that are refused here: all if
// there are too many.
func (s *Service) createEach(
	ctx context.Context, r *kmsg.CreateTopicsRequest, named map[string]int, tooMany error,
	quota mutations,
) []replication.CreatedTopic {
	made := make([]replication.CreatedTopic, len(r.Topics))
	var specs []replication.TopicSpec
	var places []int // of the specs in made
	for i := range r.Topics {
		spec, err := replication.TopicSpec{}, tooMany
		if err == nil {
			spec, err = checkTopic(r, &r.Topics[i], named[r.Topics[i].Topic])
		}
		isNew := s.o.Replicas.Image().Topic(r.Topics[i].Topic) == nil
		if err == nil && isNew && !r.ValidateOnly {
			err = quota.take(partitionsOf(&r.Topics[i]))
		}
		if err != nil {
			made[i].Err = err
			continue
		}
		specs, places = append(specs, spec), append(places, i)
	}
	for i, one := range s.o.Replicas.CreateTopicsContext(ctx, specs, r.ValidateOnly) {
		one.Err = orOverdue(ctx, one.Err)
		made[places[i]] = one
	}
	return made
}

func checkTopic(
	r *kmsg.CreateTopicsRequest, t *kmsg.CreateTopicsRequestTopic, named int,
) (spec replication.TopicSpec, err error) {
	if named > 1 {
		return spec, fmt.Errorf("%w: duplicate topic name %s", errInvalidRequest, t.Topic)
	}
	if isReserved(t.Topic) {
		return spec, fmt.Errorf("%w: %s is a name of the server's own", errInvalidTopic, t.Topic)
	}
	return topicSpec(t)
}

func topicSpec(t *kmsg.CreateTopicsRequestTopic) (replication.TopicSpec, error) {
	spec := replication.TopicSpec{
		Name: t.Topic, Partitions: t.NumPartitions, ReplicationFactor: t.ReplicationFactor,
	}
	if len(t.ReplicaAssignment) > 0 {
		if t.NumPartitions != -1 || t.ReplicationFactor != -1 {
			return spec, fmt.Errorf("%w: both numPartitions or replicationFactor and "+
				"replicasAssignments were set; both cannot be used at the same time", errInvalidRequest)
		}
		spec.Assignment = map[int32][]int32{}
		for _, a := range t.ReplicaAssignment {
			if _, again := spec.Assignment[a.Partition]; again {
				return spec, fmt.Errorf("%w: partition %d is assigned twice",
					metadata.ErrInvalidReplicaAssignment, a.Partition)
			}
			spec.Assignment[a.Partition] = a.Replicas
		}
	}
	var err error
	spec.Configs, err = topicConfigsOf(t)
	return spec, err
}

// topicConfigsOf are the configs that a topic is to have; of a name that stands twice the last one
// counts, as in Kafka (ReplicationControlManager.computeConfigChanges).
func topicConfigsOf(t *kmsg.CreateTopicsRequestTopic) (map[string]string, error) {
	var null []string
	set := make(map[string]string, len(t.Configs))
	for _, config := range t.Configs {
		if config.Value == nil {
			null = append(null, config.Name)
			continue
		}
		set[config.Name] = *config.Value
	}
	if len(null) > 0 {
		return nil, refusef(kerr.InvalidConfig,
			"Null value not supported for topic configs: %s", strings.Join(null, ","))
	}
	return set, nil
}

func (s *Service) describeCreated(
	out *kmsg.CreateTopicsResponseTopic, t *metadata.Topic, copies int,
) {
	out.TopicID = t.ID
	out.NumPartitions = int32(len(t.Partitions))
	if len(t.Partitions) > 0 {
		out.ReplicationFactor = int16(max(1, copies))
	}
	for _, c := range s.topicConfigs(t, copies) {
		config := kmsg.NewCreateTopicsResponseTopicConfig()
		config.Name, config.Value, config.Source = c.name, &c.value, int8(c.source)
		config.ReadOnly = c.readOnly
		out.Configs = append(out.Configs, config)
	}
}
