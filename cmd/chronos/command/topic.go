package command

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const topicHelp = `Create topics, see them, and change their partitions and configs.

It asks through Kafka (--bootstrap), so it works with any Kafka broker.

Exit codes: 0 when it is done, 1 when the server refuses or cannot be reached, 2 when the command
line is wrong.`

// topicCommand are the commands about topics.
type topicCommand struct{ kafkaCommand }

// NewTopic builds the commands that see and change topics.
func NewTopic(c clock.Clock) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "topic",
		Short: "See and change topics: create, list, describe, alter, delete",
		Long:  topicHelp,
		Args:  cobra.ArbitraryArgs, // an unknown command is answered below, in one line
		RunE:  usage.HelpOrNearest,
	}
	t := &topicCommand{newKafkaCommand(c)}
	cmd.AddCommand(t.newCreate(), t.newList(), t.newDescribe(), t.newAlter(), t.newDelete())
	return cmd
}

// someTopics wants names of topics.
func someTopics(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return nil
	}
	return usage.Errorf("%s wants a TOPIC, or several", cmd.CommandPath())
}

// topicRefusal says what a server's refusal means for a topic. said is its own sentence, if it has
// sent one.
func topicRefusal(topic string, err error, said string) error {
	name := output.Visible(&topic, nil)
	var known *kerr.Error
	switch {
	case err == nil:
		return nil
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return foundErrorf("there is no topic %s; chronos topic list shows those that are there", name)
	case errors.Is(err, kerr.TopicAlreadyExists):
		return foundErrorf("topic %s is there already; chronos topic alter changes it", name)
	case said != "" && errors.As(err, &known):
		return foundErrorf("topic %s: %s (%s)", name, output.Graphic(said), known.Message)
	default:
		return fmt.Errorf("topic %s: %w", name, err)
	}
}

// topicDone is how create and alter answer for one topic.
type topicDone struct {
	Topic      string `json:"topic"`
	Partitions int32  `json:"partitions,omitempty"`
}

func (t *topicCommand) newCreate() *cobra.Command {
	partitions, replicas, configs := int32(-1), int16(-1), []string(nil)
	cmd := t.newAsking(&cobra.Command{
		Use:   "create TOPIC...",
		Short: "Create topics",
		Example: "  chronos topic create orders --partitions 4\n" +
			"  chronos topic create events --config retention.ms=86400000 --config cleanup.policy=compact",
		Args: someTopics,
	}, func(ctx context.Context, admin kafkaClient, p *output.Printer, args []string) error {
		set, err := parseConfigs(configs)
		if err != nil {
			return err
		}
		answers, err := admin.CreateTopics(ctx, partitions, replicas, set, args...)
		if err != nil {
			return err
		}
		var refused []error
		for _, one := range byName(answers) {
			if one.Err != nil {
				refused = append(refused, topicRefusal(one.Topic, one.Err, one.ErrMessage))
				continue
			}
			if err := p.Sentence(topicDone{one.Topic, one.NumPartitions}, "created: %s, %s",
				output.Visible(&one.Topic, nil), countOf(int64(one.NumPartitions), "partition")); err != nil {
				return err
			}
		}
		return errors.Join(refused...)
	})
	cmd.Flags().Int32Var(&partitions, "partitions", partitions, "how many; -1 is the server's default")
	cmd.Flags().Int16Var(&replicas, "replicas", replicas,
		"of each partition; -1 is the server's default")
	cmd.Flags().StringArrayVar(&configs, "config", nil, "a config, as name=value; may be repeated")
	return cmd
}

// countOf says how many there are of something.
func countOf(n int64, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return strconv.FormatInt(n, 10) + " " + what + "s"
}

// parseConfigs reads values of --config.
func parseConfigs(words []string) (map[string]*string, error) {
	set := map[string]*string{}
	for _, word := range words {
		name, value, ok := strings.Cut(word, "=")
		if name = strings.TrimSpace(name); !ok || name == "" {
			return nil, usage.Errorf("--config wants name=value, not %q", word)
		}
		set[name] = &value
	}
	return set, nil
}

// topicListed is one topic of a list.
type topicListed struct {
	Topic      string `json:"topic"`
	Partitions int    `json:"partitions"`
	Replicas   int    `json:"replicas"`
	Internal   bool   `json:"internal,omitempty"`
}

func (t *topicCommand) newList() *cobra.Command {
	internal := false
	cmd := t.newAsking(&cobra.Command{
		Use:     "list",
		Short:   "List the topics",
		Example: "  chronos topic list\n  chronos topic list -o json | jq -r .topic",
		Args:    usage.NoArguments,
	}, func(ctx context.Context, admin kafkaClient, p *output.Printer, _ []string) error {
		topics, err := admin.ListTopicsWithInternal(ctx)
		if err != nil {
			return err
		}
		rows := [][]string{{"TOPIC", "PARTITIONS", "REPLICAS"}}
		for _, one := range topics.Sorted() {
			if one.IsInternal && !internal {
				continue
			}
			listed := topicListed{
				one.Topic, len(one.Partitions), one.Partitions.NumReplicas(), one.IsInternal,
			}
			if p.JSON {
				if err := p.Object(listed); err != nil {
					return err
				}
				continue
			}
			rows = append(rows, []string{
				output.NameCell(one.Topic), strconv.Itoa(listed.Partitions), strconv.Itoa(listed.Replicas),
			})
		}
		switch {
		case p.JSON:
			return nil
		case len(rows) == 1:
			return p.Sentence(nil, "there is no topic; chronos topic create makes one")
		default:
			return p.Table(rows)
		}
	})
	cmd.Flags().BoolVar(&internal, "internal", false, "also those that only the server writes to")
	return cmd
}

func (t *topicCommand) newAlter() *cobra.Command {
	partitions, configs, defaults := int32(0), []string(nil), []string(nil)
	cmd := t.newAsking(&cobra.Command{
		Use:   "alter TOPIC...",
		Short: "Give topics more partitions, or other configs",
		Example: "  chronos topic alter orders --partitions 8\n" +
			"  chronos topic alter orders --config retention.ms=-1 --default segment.ms",
		Args: someTopics,
	}, func(ctx context.Context, admin kafkaClient, p *output.Printer, args []string) error {
		set, err := parseConfigs(configs)
		if err != nil {
			return err
		}
		var changes []kadm.AlterConfig
		for name, value := range set {
			changes = append(changes, kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: value})
		}
		for _, name := range defaults {
			changes = append(changes, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: name})
		}
		if len(changes) == 0 && partitions == 0 {
			return usage.Errorf("topic alter wants --partitions, --config or --default")
		}
		refused, err := admin.alterTopics(ctx, changes, int(partitions), args)
		if err != nil {
			return err
		}
		for _, topic := range args {
			if refused[topic] != nil {
				continue
			}
			err := p.Sentence(topicDone{topic, partitions}, "changed: %s", output.Visible(&topic, nil))
			if err != nil {
				return err
			}
		}
		var all []error
		for _, topic := range args {
			all = append(all, refused[topic])
		}
		return errors.Join(all...)
	})
	cmd.Flags().Int32Var(&partitions, "partitions", 0,
		"how many there are to be in all: more than now. Keys may go to other partitions from then on")
	cmd.Flags().StringArrayVar(&configs, "config", nil,
		"a config to set, as name=value; may be repeated")
	cmd.Flags().StringArrayVar(&defaults, "default", nil,
		"a config to return to its default; may be repeated")
	return cmd
}

// alterTopics returns what was refused, by topic. Growth cannot be undone, so it comes last; it is
// tried out first, so that a topic that may not grow keeps its configs, too.
func (c kafkaClient) alterTopics(
	ctx context.Context, changes []kadm.AlterConfig, partitions int, topics []string,
) (refused map[string]error, err error) {
	refused = map[string]error{}
	left := func() []string {
		return slices.DeleteFunc(slices.Clone(topics), func(t string) bool { return refused[t] != nil })
	}
	type growth func(context.Context, int, ...string) (kadm.CreatePartitionsResponses, error)
	grow := func(ask growth) error {
		if partitions == 0 || len(left()) == 0 {
			return nil
		}
		answers, err := ask(ctx, partitions, left()...)
		for _, one := range answers {
			if one.Err != nil {
				refused[one.Topic] = topicRefusal(one.Topic, one.Err, one.ErrMessage)
			}
		}
		return err
	}
	if err := grow(c.ValidateUpdatePartitions); err != nil {
		return nil, err
	}
	if len(changes) > 0 && len(left()) > 0 {
		answers, err := c.AlterTopicConfigs(ctx, changes, left()...)
		if err != nil {
			return nil, err
		}
		for _, one := range answers {
			if one.Err != nil {
				refused[one.Name] = topicRefusal(one.Name, one.Err, one.ErrMessage)
			}
		}
	}
	return refused, grow(c.UpdatePartitions)
}

// topicDeleted is how delete answers for one topic.
type topicDeleted struct {
	Deleted string `json:"deleted"`
}

func (t *topicCommand) newDelete() *cobra.Command {
	return t.newAsking(&cobra.Command{
		Use:     "delete TOPIC...",
		Short:   "Delete topics with all their records, those that wait for their time included",
		Example: "  chronos topic delete orders",
		Args:    someTopics,
	}, func(ctx context.Context, admin kafkaClient, p *output.Printer, args []string) error {
		answers, err := admin.DeleteTopics(ctx, args...)
		if err != nil {
			return err
		}
		var refused []error
		for _, one := range byName(answers) {
			if one.Err != nil {
				refused = append(refused, topicRefusal(one.Topic, one.Err, one.ErrMessage))
				continue
			}
			err := p.Sentence(topicDeleted{one.Topic}, "deleted: %s", output.Visible(&one.Topic, nil))
			if err != nil {
				return err
			}
		}
		return errors.Join(refused...)
	})
}

// byName returns answers in the order of the topics' names; kadm has that of their random ids.
func byName[M ~map[string]V, V any](answers M) (all []V) {
	for _, name := range slices.Sorted(maps.Keys(answers)) {
		all = append(all, answers[name])
	}
	return all
}
