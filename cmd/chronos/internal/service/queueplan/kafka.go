package queueplan

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const kindTopic, kindGroup = kmsg.ConfigResourceTypeTopic, kmsg.ConfigResourceTypeGroupConfig

// Cluster sends the Kafka requests of one attempt.
type Cluster interface {
	// Request sends a request to the group's coordinator, or to the broker that it names.
	kmsg.Requestor
	// Bootstrap returns the broker that gets all other requests, so that they see each other's
	// effects.
	Bootstrap() kmsg.Requestor
	// StartOffsets returns the log start offset of each partition of a topic.
	StartOffsets(ctx context.Context, topic string) (map[int32]int64, error)
	Close()
}

// admin sends the requests of a Creation.
type admin struct{ client Cluster }

// Request implements kmsg.Requestor.
func (a admin) Request(ctx context.Context, r kmsg.Request) (kmsg.Response, error) {
	return a.client.Bootstrap().Request(ctx, r)
}

// refusal is an error code in a response.
type refusal struct {
	step, message string
	code          *kerr.Error
}

// Error names the step, and gives the server's explanation.
func (r *refusal) Error() string {
	return fmt.Sprintf("cannot %s: %s (%s)", r.step, strings.TrimSuffix(r.message, "."),
		r.code.Message)
}

// Unwrap returns the Kafka error.
func (r *refusal) Unwrap() error { return r.code }

// refused returns a *refusal, or nil if code is 0. step says what was tried with name.
func refused(step, name string, code int16, message *string) error {
	kafkaErr := kerr.TypedErrorForCode(code)
	if kafkaErr == nil {
		return nil
	}
	text := output.Graphic(cmp.Or(*cmp.Or(message, new("")), kafkaErr.Description))
	return &refusal{step + " " + output.Visible(&name, nil), text, kafkaErr}
}

// anyBroker returns the ID of a running broker.
func (a admin) anyBroker(ctx context.Context) (int32, error) {
	response, err := a.metadata(ctx)
	if err != nil {
		return 0, err
	}
	if len(response.Brokers) == 0 {
		return 0, kerr.BrokerNotAvailable
	}
	return response.Brokers[0].NodeID, nil
}

// look reads the state of a queue, and the given broker's dead-letter prefix.
func (a admin) look(ctx context.Context, o *options, broker int32) (s state, err error) {
	if o.declared.isTopicOnly {
		s.group.exists, s.deadLetters.exists = true, true // So nothing is planned for them.
		s.topic, err = a.lookAtTopic(ctx, o.name)
		return s, err
	}
	if err := a.lookAtMembers(ctx, o, &s); err != nil {
		return s, err
	}
	// The offsets are read before the settings. Another run of the command writes them last, so a
	// queue that has offsets is seen with all its settings.
	if s.groupTopics, err = a.groupTopics(ctx, o.group); err != nil {
		return s, err
	}
	if s.topic, err = a.lookAtTopic(ctx, o.name); err != nil {
		return s, err
	}
	exists := s.group.exists
	if s.group, err = a.configs(ctx, kindGroup, o.group); err != nil {
		return s, err
	}
	s.group.exists = exists || len(s.groupTopics) > 0
	if s.deadLetterTopic = s.group.values[metadata.ConfigDeadLetterTopic]; s.deadLetterTopic == "" {
		prefix, err := a.deadLetterPrefix(ctx, broker)
		if s.deadLetterTopic = prefix + o.name; err != nil {
			return s, err
		}
	}
	s.deadLetters, err = a.lookAtTopic(ctx, s.deadLetterTopic)
	return s, err
}

func (a admin) lookAtMembers(ctx context.Context, o *options, s *state) error {
	request := kmsg.ShareGroupDescribeRequest{GroupIDs: []string{o.group}}
	response, err := request.RequestWith(ctx, a.client)
	if code, ok := errors.AsType[*kerr.Error](err); ok { // The search for the coordinator has failed.
		return refused("describe group", o.group, code.Code, nil)
	} else if err != nil {
		return err
	}
	for _, g := range response.Groups {
		if g.ErrorCode == kerr.GroupIDNotFound.Code {
			// Only the message tells a missing group from a group of another type.
			if g.ErrorMessage != nil && strings.Contains(*g.ErrorMessage, share.ErrOtherType.Error()) {
				return failuref("%s is the ID of a consumer group; choose another ID with --group",
					output.Visible(&o.group, nil))
			}
			continue
		}
		if err := refused("describe group", o.group, g.ErrorCode, g.ErrorMessage); err != nil {
			return err
		}
		s.group.exists, s.members = true, len(g.Members)
		for _, m := range g.Members {
			s.isSubscribed = s.isSubscribed || slices.Contains(m.SubscribedTopicNames, o.name)
		}
	}
	return nil
}

// groupTopics returns the topics in which a group has a start offset.
func (a admin) groupTopics(ctx context.Context, group string) (topics []string, _ error) {
	request := kmsg.DescribeShareGroupOffsetsRequest{
		Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}},
	}
	response, err := request.RequestWith(ctx, a.client)
	if err != nil {
		return nil, err
	}
	for _, g := range response.Groups {
		if err := refused("describe group", group, g.ErrorCode, g.ErrorMessage); err != nil {
			return nil, err
		}
		for _, t := range g.Topics {
			for _, p := range t.Partitions {
				if p.StartOffset >= 0 {
					topics = append(topics, t.Topic)
					break
				}
			}
		}
	}
	return topics, nil
}

func (a admin) configs(
	ctx context.Context, kind kmsg.ConfigResourceType, name string,
) (current, error) {
	c := current{exists: true, values: map[string]string{}, isSet: map[string]bool{}}
	request := kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kind, ResourceName: name},
	}}
	response, err := request.RequestWith(ctx, a)
	if err != nil {
		return c, err
	}
	for _, r := range response.Resources {
		step := "read the configs of " + nounOf(kind)
		if err := refused(step, name, r.ErrorCode, r.ErrorMessage); err != nil {
			return c, err
		}
		for _, config := range r.Configs {
			c.values[config.Name] = *cmp.Or(config.Value, new(""))
			c.isSet[config.Name] = config.Source == kmsg.ConfigSourceDynamicTopicConfig ||
				config.Source == kmsg.ConfigSourceGroupConfig
		}
	}
	return c, nil
}

func nounOf(kind kmsg.ConfigResourceType) string {
	if kind == kindTopic {
		return "topic"
	}
	return "group"
}

func (a admin) metadata(ctx context.Context, topics ...string) (*kmsg.MetadataResponse, error) {
	request := kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}} // nil would list all.
	for _, name := range topics {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	return request.RequestWith(ctx, a)
}

func (a admin) lookAtTopic(ctx context.Context, name string) (current, error) {
	c, err := a.configs(ctx, kindTopic, name)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return current{}, nil
	} else if err != nil {
		return c, err
	}
	response, err := a.metadata(ctx, name)
	if err != nil {
		return c, err
	}
	for _, t := range response.Topics {
		if err := refused("describe topic", name, t.ErrorCode, nil); err != nil {
			return c, err
		}
		replicas := a.replicationFactor(ctx, name, t.Partitions)
		c.values[SettingPartitions], c.isSet[SettingPartitions] = strconv.Itoa(len(t.Partitions)), true
		c.values[SettingReplicas], c.isSet[SettingReplicas] = strconv.Itoa(replicas), true
	}
	return c, nil
}

// replicationFactor returns the largest number of replicas that a partition has, not counting those
// that a running move will remove. Asking for the moves needs Describe on the cluster, so it is
// done only if a replica is out of sync, as a new one is, and a failure is ignored.
func (a admin) replicationFactor(
	ctx context.Context, topic string, partitions []kmsg.MetadataResponseTopicPartition,
) (factor int) {
	asked := kmsg.ListPartitionReassignmentsRequestTopic{Topic: topic}
	for _, p := range partitions {
		if len(p.ISR) < len(p.Replicas) {
			asked.Partitions = append(asked.Partitions, p.Partition)
		}
	}
	kept := map[int32]int{}
	if len(asked.Partitions) > 0 {
		request := kmsg.NewPtrListPartitionReassignmentsRequest()
		request.Topics = append(request.Topics, asked)
		if response, err := request.RequestWith(ctx, a); err == nil && len(response.Topics) > 0 {
			for _, p := range response.Topics[0].Partitions {
				kept[p.Partition] = len(p.Replicas) - len(p.RemovingReplicas)
			}
		}
	}
	for _, p := range partitions {
		factor = max(factor, cmp.Or(kept[p.Partition], len(p.Replicas)))
	}
	return factor
}

// deadLetterPrefix returns the server's prefix of dead-letter topics. If the server requires none,
// it returns the usual one, because the two topics need different names.
func (a admin) deadLetterPrefix(ctx context.Context, broker int32) (string, error) {
	// A broker describes only itself, and the client routes the request by the resource's name.
	request := kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeBroker,
		ResourceName: strconv.Itoa(int(broker)),
		ConfigNames:  []string{metadata.DeadLetterPrefixConfig},
	}}}
	described, err := request.RequestWith(ctx, a.client)
	if err != nil {
		return "", err
	}
	prefix := ""
	for _, r := range described.Resources {
		err := refused("read the configs of broker", r.ResourceName, r.ErrorCode, r.ErrorMessage)
		if err != nil {
			return "", err
		}
		for _, config := range r.Configs {
			prefix = *cmp.Or(config.Value, new(""))
		}
	}
	return cmp.Or(prefix, metadata.DefaultShareLimits().DeadLetterPrefix), nil
}

// createTopics creates those of the parts that do not exist, and fills in their replication factor.
func (a admin) createTopics(ctx context.Context, validateOnly bool, parts ...*Part) error {
	request := kmsg.NewPtrCreateTopicsRequest()
	request.ValidateOnly = validateOnly
	created := map[string]*Part{}
	for _, p := range parts {
		if p.Action != ActionCreate {
			continue
		}
		t := kmsg.CreateTopicsRequestTopic{Topic: p.Name, NumPartitions: -1, ReplicationFactor: -1}
		for _, name := range p.Set {
			switch n, _ := strconv.Atoi(p.Settings[name]); name { // Both cases are numbers.
			case SettingPartitions:
				t.NumPartitions = int32(n)
			case SettingReplicas:
				t.ReplicationFactor = int16(n)
			default:
				t.Configs = append(t.Configs,
					kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: new(p.Settings[name])})
			}
		}
		request.Topics, created[p.Name] = append(request.Topics, t), p
	}
	if len(created) == 0 {
		return nil
	}
	response, err := request.RequestWith(ctx, a)
	if err != nil {
		return err
	}
	for _, t := range response.Topics {
		if err := refused("create topic", t.Topic, t.ErrorCode, t.ErrorMessage); err != nil {
			return err
		}
		if p := created[t.Topic]; p != nil {
			p.Settings[SettingReplicas] = strconv.Itoa(int(t.ReplicationFactor))
			p.created = map[string]string{}
			for _, config := range t.Configs {
				p.created[config.Name] = *cmp.Or(config.Value, new(""))
			}
		}
	}
	return nil
}

// setConfigs writes the configs of the group, and of the topics that already exist.
func (a admin) setConfigs(ctx context.Context, validateOnly bool, plan *Plan) error {
	request := kmsg.IncrementalAlterConfigsRequest{ValidateOnly: validateOnly}
	for _, p := range plan.Parts() {
		r := kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kindTopic, ResourceName: p.Name}
		if p == &plan.Group {
			r.ResourceType = kindGroup
		} else if p.Action == ActionCreate {
			continue
		}
		for _, name := range p.Set {
			if name == SettingPartitions {
				continue
			}
			r.Configs = append(r.Configs,
				kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: name, Value: new(p.Settings[name])})
		}
		if len(r.Configs) > 0 {
			request.Resources = append(request.Resources, r)
		}
	}
	if len(request.Resources) == 0 {
		return nil
	}
	response, err := request.RequestWith(ctx, a)
	for i := 0; err == nil && i < len(response.Resources); i++ {
		r := &response.Resources[i]
		err = refused("configure "+nounOf(r.ResourceType), r.ResourceName, r.ErrorCode, r.ErrorMessage)
	}
	return err
}

// addPartitions raises the partition count of an existing topic, if the plan does.
func (a admin) addPartitions(ctx context.Context, validateOnly bool, p *Part) error {
	if p.Action != ActionChange || !slices.Contains(p.Set, SettingPartitions) {
		return nil
	}
	count, _ := strconv.Atoi(p.Settings[SettingPartitions]) // The flag has parsed it.
	request := kmsg.NewPtrCreatePartitionsRequest()
	request.ValidateOnly = validateOnly
	request.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: p.Name, Count: int32(count)}}
	response, err := request.RequestWith(ctx, a)
	for i := 0; err == nil && i < len(response.Topics); i++ {
		t := &response.Topics[i]
		err = refused("add partitions to topic", t.Topic, t.ErrorCode, t.ErrorMessage)
	}
	return err
}

// validateOffsets checks that the user may set the group's start offsets. The request has no
// validate-only mode, so it names a partition that cannot exist. Permissions are checked first.
func (a admin) validateOffsets(ctx context.Context, p *Plan) error {
	if !p.SetsOffsets {
		return nil
	}
	err := a.alterOffsets(ctx, p, []kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: -1}})
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return nil
	}
	return err
}

// setOffsets starts the group at the topic's earliest records, which also creates the group.
func (a admin) setOffsets(ctx context.Context, p *Plan) error {
	if !p.SetsOffsets {
		return nil
	}
	listed, err := a.client.StartOffsets(ctx, p.Topic.Name)
	if err != nil {
		return fmt.Errorf("cannot list the offsets of topic %s: %w", p.Topic.Name, err)
	}
	var starts []kmsg.AlterShareGroupOffsetsRequestTopicPartition
	for _, index := range slices.Sorted(maps.Keys(listed)) {
		starts = append(starts, kmsg.AlterShareGroupOffsetsRequestTopicPartition{
			Partition: index, StartOffset: listed[index],
		})
	}
	// The request is unconditional, and another run may have finished the queue since the plan was
	// made. The server refuses the request while the group has members.
	if topics, err := a.groupTopics(ctx, p.Group.Name); err != nil ||
		slices.Contains(topics, p.Topic.Name) {
		return err
	}
	return a.alterOffsets(ctx, p, starts)
}

func (a admin) alterOffsets(
	ctx context.Context, p *Plan, starts []kmsg.AlterShareGroupOffsetsRequestTopicPartition,
) error {
	const step = "set the start offsets of group"
	request := kmsg.AlterShareGroupOffsetsRequest{
		GroupID: p.Group.Name,
		Topics:  []kmsg.AlterShareGroupOffsetsRequestTopic{{Topic: p.Topic.Name, Partitions: starts}},
	}
	response, err := request.RequestWith(ctx, a.client)
	if err != nil {
		return err
	}
	err = refused(step, p.Group.Name, response.ErrorCode, response.ErrorMessage)
	for _, t := range response.Topics {
		for _, one := range t.Partitions {
			err = cmp.Or(err, refused(step, p.Group.Name, one.ErrorCode, one.ErrorMessage))
		}
	}
	return err
}
