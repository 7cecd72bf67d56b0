package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Warning says that a config of a share group was accepted, but will not have its whole effect.
type Warning struct {
	Config, Topic string // what the warning is about
	Text          string
}

// MarshalText returns the text, which is all that JSON shows.
func (w Warning) MarshalText() ([]byte, error) { return []byte(w.Text), nil }

// Texts returns the text of each warning.
func Texts(all []Warning) (texts []string) {
	for _, w := range all {
		texts = append(texts, w.Text)
	}
	return texts
}

// Warnings checks the configs that were just set for a share group. The change has succeeded, so a
// failed lookup is no error.
func Warnings(
	ctx context.Context, c service.Cluster, group string, set map[string]*string,
) (all []Warning) {
	a := admin{c}
	value := func(name string) string { return strings.TrimSpace(*cmp.Or(set[name], new(""))) }
	if isTrue(value(metadata.ConfigShareUnique)) {
		topics, _ := a.groupTopics(ctx, group)
		described := a.describeTopics(ctx, topics)
		for _, t := range described {
			all = append(all, uniqueWarnings(*t.Topic, len(t.Partitions))...)
		}
		if len(described) == 0 { // The group has no topic yet, or the caller may not see it.
			all = uniqueWarnings("", 0)
		}
	}
	return slices.Concat(all, a.deadLetterWarnings(ctx, value(metadata.ConfigDeadLetterTopic)),
		a.priorityWarnings(ctx, value(metadata.ConfigSharePriority)))
}

func isTrue(value string) bool { return strings.EqualFold(strings.TrimSpace(value), "true") }

// TopicWarnings checks a topic's new partition count, or 0, against the share groups that read it.
// It finds all groups only with a Kafka client, which sends ListGroups to every coordinator.
func TopicWarnings(ctx context.Context, c service.Cluster, topic string, partitions int) []Warning {
	if partitions <= 1 {
		return nil
	}
	a := admin{c}
	listed := group.ShareGroups(ctx, c.Coordinator(topic))
	if len(listed) == 0 {
		return nil
	}
	q := configs.Query{Kind: configs.Group, Keys: append(keyControls(), metadata.ConfigShareUnique)}
	var unique, keyed []Warning
	described, _ := q.Describe(ctx, a, listed...)
	for _, g := range described {
		isOn := func(name string) bool {
			return !slices.Contains([]string{"", "0", "false"}, g.Configs[name].Text)
		}
		if !slices.ContainsFunc(q.Keys, isOn) {
			continue
		}
		if topics, _ := a.groupTopics(ctx, g.Name); !slices.Contains(topics, topic) {
			continue
		}
		if isOn(metadata.ConfigShareUnique) {
			unique = uniqueWarnings(topic, partitions)
		}
		if i := slices.IndexFunc(keyControls(), isOn); i >= 0 {
			text := fmt.Sprintf("%s holds within each partition, so not between a key's old and new jobs "+
				"in %s; librdkafka's producers also need partitioner=murmur2_random", q.Keys[i], topic)
			keyed = []Warning{{q.Keys[i], topic, text}}
		}
	}
	return append(unique, keyed...)
}

// keyControls returns the configs that need all jobs of a key in one partition.
func keyControls() []string {
	return []string{
		metadata.ConfigShareOrdering, metadata.ConfigShareKeyConcurrency, metadata.ConfigShareKeyRate,
	}
}

// planWarnings is like Warnings for a plan, whose topics need not exist yet.
func (a admin) planWarnings(ctx context.Context, p *Plan) []Warning {
	all := a.priorityWarnings(ctx, p.Group.Settings[metadata.ConfigSharePriority])
	all = slices.DeleteFunc(all, func(w Warning) bool { return w.Topic == p.Topic.Name })
	if p.Topic.Grows() {
		all = append(all, Warning{SettingPartitions, p.Topic.Name, "with more partitions, keys of " +
			p.Topic.Name + " map to other partitions, so new records can overtake older ones with " +
			"the same key"})
	}
	partitions, _ := strconv.Atoi(p.Topic.Settings[SettingPartitions]) // It is a number, or absent.
	if p.Group.Settings[metadata.ConfigShareUnique] == "true" {
		return append(all, uniqueWarnings(p.Topic.Name, partitions)...)
	}
	if !p.Topic.Grows() {
		return all
	}
	return append(all, TopicWarnings(ctx, a.client, p.Topic.Name, partitions)...)
}

// uniqueWarnings checks a topic of a unique queue. partitions is 0 if it is unknown.
func uniqueWarnings(topic string, partitions int) []Warning {
	scope := fmt.Sprintf("of the %d partitions of %s", partitions, topic)
	switch partitions {
	case 0:
		scope = "partition"
	case 1:
		return nil
	}
	text := "jobs are unique only within each " + scope + ", so give all jobs with one ID the same key"
	return []Warning{{metadata.ConfigShareUnique, topic, text}}
}

func (a admin) deadLetterWarnings(ctx context.Context, topic string) []Warning {
	if topic == "" {
		return nil
	}
	c, err := a.configs(ctx, configs.Topic, topic)
	problem, verb := "does not accept dead-letter records", "alter"
	switch {
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		problem, verb = "does not exist", "create"
	case err != nil, isTrue(c.values[metadata.ConfigDeadLetterQueue]):
		return nil
	}
	text := fmt.Sprintf("topic %s %s; run chronos topic %s %[1]s --config %[4]s=true",
		output.Visible(&topic, nil), problem, verb, metadata.ConfigDeadLetterQueue)
	return []Warning{{metadata.ConfigDeadLetterTopic, topic, text}}
}

// priorityWarnings names each missing topic in a valid list of priorities. After a typo, the
// intended topic is unlisted, and so comes last.
func (a admin) priorityWarnings(ctx context.Context, list string) (all []Warning) {
	if list == "" {
		return nil
	}
	var topics []string
	for item := range strings.SplitSeq(list, ",") {
		name, _, _ := strings.Cut(item, ":")
		topics = append(topics, strings.TrimSpace(name))
	}
	for _, t := range a.describeTopics(ctx, topics) {
		if t.ErrorCode == kerr.UnknownTopicOrPartition.Code {
			text := fmt.Sprintf("topic %s in %s does not exist; check its spelling", *t.Topic,
				metadata.ConfigSharePriority)
			all = append(all, Warning{metadata.ConfigSharePriority, *t.Topic, text})
		}
	}
	return all
}

// describeTopics returns nil after an error.
func (a admin) describeTopics(ctx context.Context, names []string) []kmsg.MetadataResponseTopic {
	if response, err := service.Metadata(ctx, a, names...); err == nil {
		return response.Topics
	}
	return nil
}
