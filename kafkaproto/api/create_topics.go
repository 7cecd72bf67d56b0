package api

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// CreateTopics (key 19) creates topics.
//
// Behavior:
//   - A successful response means that the topic is durable and ready. The timeout limits the wait
//     for other brokers.
//   - Reserved names get INVALID_TOPIC_EXCEPTION.
//   - A duplicate topic gets a single INVALID_REQUEST and is not created.
//   - A request for more than 10,000 partitions gets POLICY_VIOLATION, as in Kafka.
//   - In a cluster, replication factor 2 or an assignment of two brokers is raised to 3 replicas,
//     and the response reports 3. The log has a warning.
//   - validate_only reports the result without changing anything.
//
// Version notes:
//   - v4: -1 selects the default partition count or replication factor. Kafka accepts -1 in every
//     version, and some clients already send it in v3
//   - v5: flexible, configs in the response
//   - v6: THROTTLING_QUOTA_EXCEEDED; v7: topic ID in the response
func (s *Service) createTopics(c *call, r *kmsg.CreateTopicsRequest) (Reply, error) {
	return topicChange{func(w *Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrCreateTopicsResponse()
		out.Version = c.Version
		occurrences := map[string]int{}
		for i := range r.Topics {
			occurrences[r.Topics[i].Topic]++
		}
		tooMany := checkTotal(r)
		r.Topics = mergeByKey(r.Topics,
			func(t *kmsg.CreateTopicsRequestTopic) string { return t.Topic }, keepLast)
		// The topics are created even if the client disconnects before the response.
		ctx, cancel := s.withAdminTimeout(context.WithoutCancel(c.ctx), r.TimeoutMillis)
		defer cancel()
		for i, result := range s.createEach(ctx, r, occurrences, tooMany, mutationQuota{c, w, 6}) {
			t := &r.Topics[i]
			to := kmsg.NewCreateTopicsResponseTopic()
			to.Topic = t.Topic
			topic, err := result.Topic, result.Err
			if err != nil {
				to.ErrorCode, to.ErrorMessage = c.codeOf(err, aboutTopic(t.Topic, [16]byte{})), textOf(err)
				to.NumPartitions, to.ReplicationFactor = -1, -1
			} else {
				s.describeCreated(c, &to, topic, result.ReplicationFactor)
				if !r.ValidateOnly {
					c.logTopicChange("topic created", topic)
					c.noticeRaisedFactor(t, result.ReplicationFactor)
				}
			}
			out.Topics = append(out.Topics, to)
		}
		return out, nil
	}}, nil
}

// noticeRaisedFactor warns if a new topic has more replicas than its definition, because tools that
// compare the two then try to change the topic at each run.
func (c *call) noticeRaisedFactor(t *kmsg.CreateTopicsRequestTopic, factor int) {
	asked := int(t.ReplicationFactor)
	if len(t.ReplicaAssignment) > 0 {
		asked = len(t.ReplicaAssignment[0].Replicas)
	}
	if asked <= 0 || asked >= factor {
		return
	}
	c.s.o.ClientLog.Report(clientlog.Event{
		Level: zapcore.WarnLevel, Message: "replication factor raised", Client: c.logClient(),
		Resource: c.logLocation(aboutTopic(t.Topic, [16]byte{}), clientlog.None),
		Cause: fmt.Sprintf("the topic has %d replicas instead of %d, which would lose their quorum when "+
			"either broker fails; write %d in the topic's definition", factor, asked, factor),
	})
}

// createdPartitionsMax is Kafka's ReplicationControlManager.MAX_PARTITIONS_PER_BATCH.
const createdPartitionsMax = 10_000

// checkTotal limits the partitions in one request. A topic with the default partition count is
// counted as one partition.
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

// createEach validates the topics of a request and creates the valid ones in a single call. If
// tooMany is not nil, every topic fails with that error.
func (s *Service) createEach(
	ctx context.Context, r *kmsg.CreateTopicsRequest, occurrences map[string]int, tooMany error,
	quota mutationQuota,
) []replication.CreatedTopic {
	results := make([]replication.CreatedTopic, len(r.Topics))
	var specs []replication.TopicSpec
	var indexes []int // index in results of each spec
	for i := range r.Topics {
		spec, err := replication.TopicSpec{}, tooMany
		if err == nil {
			spec, err = checkTopic(quota.c, &r.Topics[i], occurrences[r.Topics[i].Topic])
		}
		isNew := s.o.Replicas.Image().Topic(r.Topics[i].Topic) == nil
		if err == nil && isNew && !r.ValidateOnly {
			err = quota.charge(partitionsOf(&r.Topics[i]))
		}
		if err != nil {
			results[i].Err = err
			continue
		}
		specs, indexes = append(specs, spec), append(indexes, i)
	}
	for i, one := range s.o.Replicas.CreateTopicsContext(ctx, specs, r.ValidateOnly) {
		one.Err = s.hideCollision(specs[i].Name, explainTimeout(ctx, one.Err))
		if !r.ValidateOnly {
			quota.c.auditTopic(one.Err, acl.Create, specs[i].Name, "topic created",
				describeCreation(specs[i].Configs)...)
		}
		results[indexes[i]] = one
	}
	return results
}

// describeCreation returns the detail for the audit log. No config of a topic is a secret.
func describeCreation(configs map[string]string) (detail []string) {
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		detail = append(detail, "set "+name+"="+configs[name])
	}
	return detail
}

// hideCollision removes the other topic's name from the error for a name collision, because the
// client may not be allowed to describe that topic.
func (s *Service) hideCollision(name string, err error) error {
	if s.enforces() && errors.Is(err, metadata.ErrInvalidTopic) &&
		metadata.ValidTopicName(name) == nil {
		return fmt.Errorf("%w: %s collides with another topic: they differ only in '.' and '_'",
			metadata.ErrInvalidTopic, name)
	}
	return err
}

func checkTopic(
	c *call, t *kmsg.CreateTopicsRequestTopic, occurrences int,
) (spec replication.TopicSpec, err error) {
	if occurrences > 1 {
		return spec, fmt.Errorf("%w: duplicate topic name %s", errInvalidRequest, t.Topic)
	}
	if err := c.authorizeCreation(t.Topic); err != nil {
		return spec, err
	}
	if metadata.IsReservedTopic(t.Topic) {
		return spec, fmt.Errorf("%w: %s is reserved for internal use", errInvalidTopic, t.Topic)
	}
	spec, err = topicSpec(t)
	spec.Creator = c.client.Principal
	return spec, err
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
			if _, dup := spec.Assignment[a.Partition]; dup {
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

// topicConfigsOf returns the configs of a new topic. For a duplicate name the last value wins, as
// in Kafka (ReplicationControlManager.computeConfigChanges).
func topicConfigsOf(t *kmsg.CreateTopicsRequestTopic) (map[string]string, error) {
	var null []string
	set := make(map[string]string, len(t.Configs))
	for _, config := range t.Configs {
		if config.Value == nil {
			null = append(null, config.Name)
			continue
		}
		set[config.Name] = metadata.WithoutRepetitions(config.Name, *config.Value)
	}
	if len(null) > 0 {
		return nil, refusef(kerr.InvalidConfig,
			"Null value not supported for topic configs: %s", strings.Join(null, ","))
	}
	return set, nil
}

func (s *Service) describeCreated(
	c *call, out *kmsg.CreateTopicsResponseTopic, t *metadata.Topic, factor int,
) {
	out.TopicID = t.ID
	if !c.may(acl.DescribeConfigs, acl.OfTopic(t.Name)) {
		out.ConfigErrorCode = kerr.TopicAuthorizationFailed.Code
		out.Configs = []kmsg.CreateTopicsResponseTopicConfig{}
		return
	}
	out.NumPartitions = int32(len(t.Partitions))
	if len(t.Partitions) > 0 {
		out.ReplicationFactor = int16(max(1, factor))
	}
	for _, c := range s.topicConfigs(t, factor) {
		config := kmsg.NewCreateTopicsResponseTopicConfig()
		config.Name, config.Value, config.Source = c.name, &c.value, int8(c.source)
		config.ReadOnly = c.readOnly
		out.Configs = append(out.Configs, config)
	}
}
