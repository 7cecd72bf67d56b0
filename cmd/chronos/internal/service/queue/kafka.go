package queue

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
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/kafkaproto/workertag"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// admin sends the requests of a Creation.
type admin struct{ client service.Cluster }

// Request implements kmsg.Requestor.
func (a admin) Request(ctx context.Context, r kmsg.Request) (kmsg.Response, error) {
	return a.client.Bootstrap().Request(ctx, r)
}

// look reads the state of a queue, and the given broker's dead-letter prefix.
func (a admin) look(
	ctx context.Context, o *options, id int32, broker kmsg.Requestor,
) (s state, err error) {
	if o.declared.isTopicOnly {
		s.group.exists, s.deadLetters.exists = true, true // So nothing is planned for them.
		s.topic, err = a.lookAtTopic(ctx, o.name)
		return s, err
	}
	// The offsets are read before the settings. Another run of the command writes them last, so a
	// queue that has offsets is seen with all its settings.
	if err := a.lookAtGroup(ctx, o, &s); err != nil {
		return s, err
	}
	s.topic, err = a.lookAtTopic(ctx, o.name)
	if err != nil {
		return s, err
	}
	exists := s.group.exists
	s.group, err = a.configs(ctx, configs.Group, o.group)
	if err != nil {
		return s, err
	}
	s.group.exists = exists || len(s.groupTopics) > 0
	if err := o.checkKind(&s); err != nil || o.holdsRuns {
		s.deadLetters.exists = true // It has no dead-letter topic, so none is planned.
		return s, err
	}
	s.deadLetterTopic = s.group.values[metadata.ConfigDeadLetterTopic]
	// A group that exists keeps its automatic topic, and with it its dead jobs.
	if s.deadLetterTopic == "" || !s.group.exists && !s.group.isSet[metadata.ConfigDeadLetterTopic] {
		prefix, err := deadLetterPrefix(ctx, id, broker)
		if err == nil {
			s.deadLetterTopic, err = a.nameDeadLetters(ctx, o, prefix)
		}
		if err != nil {
			return s, err
		}
	}
	if o.sharesGroup(&s) {
		prefix, err := deadLetterPrefix(ctx, id, broker)
		if err != nil {
			return s, err
		}
		if first := s.firstQueue(prefix); !o.isInFile(first) {
			s.follows = first
		}
	}
	s.deadLetters, err = a.lookAtTopic(ctx, s.deadLetterTopic)
	return s, err
}

// lookAtGroup reads the members of the group, and then the topics in which it has offsets.
func (a admin) lookAtGroup(ctx context.Context, o *options, s *state) error {
	request := kmsg.ShareGroupDescribeRequest{GroupIDs: []string{o.group}}
	response, err := request.RequestWith(ctx, a.client.Coordinator(o.group))
	if code, ok := errors.AsType[*kerr.Error](err); ok { // The search for the coordinator has failed.
		return service.Refused("describe group", o.group, code.Code, nil)
	} else if err != nil {
		return err
	}
	for _, g := range response.Groups {
		if g.ErrorCode == kerr.GroupIDNotFound.Code {
			// Only the message tells a missing group from a group of another type.
			if g.ErrorMessage != nil && strings.Contains(*g.ErrorMessage, share.ErrOtherType.Error()) {
				return service.Errorf("%s is the ID of a consumer group; choose another ID with --group",
					output.Visible(&o.group, nil))
			}
			continue
		}
		if err := service.Refused("describe group", o.group, g.ErrorCode, g.ErrorMessage); err != nil {
			return err
		}
		s.group.exists, s.members = true, len(g.Members)
		for _, m := range g.Members {
			s.isSubscribed = s.isSubscribed || slices.Contains(m.SubscribedTopicNames, o.name)
		}
	}
	s.groupTopics, err = a.groupTopics(ctx, o.group)
	return err
}

// groupTopics returns the topics in which a group has a start offset.
func (a admin) groupTopics(ctx context.Context, group string) ([]string, error) {
	starts, err := a.groupStarts(ctx, group)
	return slices.Sorted(maps.Keys(starts)), err
}

// groupStarts returns a group's start offsets by topic and partition.
func (a admin) groupStarts(ctx context.Context, group string) (map[string]map[int32]int64, error) {
	topics := map[string]map[int32]int64{}
	request := kmsg.DescribeShareGroupOffsetsRequest{
		Groups: []kmsg.DescribeShareGroupOffsetsRequestGroup{{GroupID: group}},
	}
	response, err := request.RequestWith(ctx, a.client.Coordinator(group))
	if err != nil {
		return nil, err
	}
	for _, g := range response.Groups {
		if err := service.Refused("describe group", group, g.ErrorCode, g.ErrorMessage); err != nil {
			return nil, err
		}
		for _, t := range g.Topics {
			starts := map[int32]int64{}
			for _, p := range t.Partitions {
				if p.StartOffset >= 0 {
					topics[t.Topic], starts[p.Partition] = starts, p.StartOffset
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
	all, err := configs.Query{Kind: kind}.Get(ctx, a, name)
	for name, config := range all {
		c.values[name], c.isSet[name] = config.Text, config.IsSet
	}
	return c, err
}

func (a admin) lookAtTopic(ctx context.Context, name string) (current, error) {
	c, err := a.configs(ctx, configs.Topic, name)
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return current{}, nil
	} else if err != nil {
		return c, err
	}
	response, err := service.Metadata(ctx, a, name)
	if err != nil {
		return c, err
	}
	for _, t := range response.Topics {
		if err := service.Refused("describe topic", name, t.ErrorCode, nil); err != nil {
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
func deadLetterPrefix(ctx context.Context, id int32, broker kmsg.Requestor) (string, error) {
	q := configs.Query{Kind: configs.Broker, Keys: []string{metadata.DeadLetterPrefixConfig}}
	all, err := q.Get(ctx, broker, strconv.Itoa(int(id)))
	return cmp.Or(all[q.Keys[0]].Text, metadata.DefaultShareLimits().DeadLetterPrefix), err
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
		if err := service.Refused("create topic", t.Topic, t.ErrorCode, t.ErrorMessage); err != nil {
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
	var changes []configs.Change
	for _, p := range plan.Parts() {
		c := configs.Change{Kind: configs.Topic, Name: p.Name, Set: p.changes()}
		if p == &plan.Group {
			c.Kind = configs.Group
		} else if p.Action == ActionCreate {
			continue
		}
		changes = append(changes, c)
	}
	return configs.Alter(ctx, a, validateOnly, changes...)
}

// errHasGrown means that a topic has got more partitions since the plan was made.
var errHasGrown = errors.New("another client has added partitions")

// addPartitions raises the partition count of an existing topic, if the plan does.
func (a admin) addPartitions(ctx context.Context, validateOnly bool, p *Part) error {
	if !p.Grows() {
		return nil
	}
	count, _ := strconv.Atoi(p.Settings[SettingPartitions]) // The flag has parsed it.
	request := kmsg.NewPtrCreatePartitionsRequest()
	request.ValidateOnly = validateOnly
	request.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: p.Name, Count: int32(count)}}
	response, err := request.RequestWith(ctx, a)
	for i := 0; err == nil && i < len(response.Topics); i++ {
		t := &response.Topics[i]
		err = service.Refused("add partitions to topic", t.Topic, t.ErrorCode, t.ErrorMessage)
	}
	if errors.Is(err, kerr.InvalidPartitions) && count <= metadata.MaxPartitionsPerTopic {
		return fmt.Errorf("%w: %w", errHasGrown, err)
	}
	return err
}

// validateOffsets checks that the user has the permissions and the memory for the start offsets.
// The request has no validate-only mode, so it names partition -1, with the count as its offset.
func (a admin) validateOffsets(ctx context.Context, p *Plan) error {
	if !p.SetsOffsets {
		return nil
	}
	count, _ := strconv.ParseInt(p.Topic.Settings[SettingPartitions], 10, 32)
	err := a.alterOffsets(ctx, p,
		[]kmsg.AlterShareGroupOffsetsRequestTopicPartition{{Partition: -1, StartOffset: max(count, 1)}})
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
	q := service.OffsetQuery{Topics: []string{p.Topic.Name}, Time: service.Earliest}
	listed, err := a.client.Offsets(ctx, q)
	topic, exists := listed[p.Topic.Name]
	if !exists {
		topic.Err = kerr.UnknownTopicOrPartition
	}
	var starts []kmsg.AlterShareGroupOffsetsRequestTopicPartition
	for i, o := range topic.Partitions {
		err = cmp.Or(err, o.Err)
		starts = append(starts, kmsg.AlterShareGroupOffsetsRequestTopicPartition{
			Partition: int32(i), StartOffset: o.Start,
		})
	}
	if err = cmp.Or(err, topic.Err); err != nil {
		return fmt.Errorf("cannot list the offsets of topic %s: %w", p.Topic.Name, err)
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
	// Another run may have finished the queue since the plan was made.
	workertag.SetKeepsState(&request.Topics[0].UnknownTags)
	response, err := request.RequestWith(ctx, a.client.Coordinator(p.Group.Name))
	if err != nil {
		return err
	}
	err = service.Refused(step, p.Group.Name, response.ErrorCode, response.ErrorMessage)
	for _, t := range response.Topics {
		for _, one := range t.Partitions {
			err = cmp.Or(err, service.Refused(step, p.Group.Name, one.ErrorCode, one.ErrorMessage))
		}
	}
	return err
}
