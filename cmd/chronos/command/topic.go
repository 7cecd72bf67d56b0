package command

import (
	"cmp"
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

	"github.com/chronosdb/chronosdb/cmd/chronos/command/cluster"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const topicHelp = `Create, inspect and delete topics, and change their partitions and configs.

The command uses the Kafka protocol (--bootstrap), so it works with any Kafka broker. Only move and
replicas use the HTTP API.

Exit codes: 0 on success, 1 if the server rejects the request or is unreachable, 2 if the command
line is invalid.`

// topicCommand holds the state that the subcommands of chronos topic share.
type topicCommand struct{ Kafka }

// NewTopic returns the chronos topic command.
func NewTopic(c clock.Clock) *cobra.Command {
	cmd := usage.Parent("topic",
		"Manage topics: create, list, describe, alter, delete, move, replicas, restore", topicHelp)
	t := &topicCommand{NewKafka(c)}
	for _, sub := range []*cobra.Command{t.newCreate(), t.newDescribe(), t.newAlter(), t.newDelete()} {
		cmd.AddCommand(commonflag.TopicArgument(sub, 0))
	}
	cmd.AddCommand(t.newList())
	cmd.AddCommand(cluster.TopicCommands(c)...)
	return cmd
}

// TopicError adds the topic name to a server error, and explains common error codes. The parameter
// message is the server's error message, or empty. It returns nil if err is nil.
func TopicError(topic string, err error, message string) error {
	name := output.Visible(&topic, nil)
	var kafkaErr *kerr.Error
	switch {
	case err == nil:
		return nil
	case errors.Is(err, kerr.UnknownTopicOrPartition):
		return service.Errorf("there is no topic %s; run chronos topic list to see the topics", name)
	case errors.Is(err, kerr.TopicAlreadyExists):
		return service.Errorf("topic %s already exists; use chronos topic alter to change it", name)
	case message != "" && errors.As(err, &kafkaErr):
		return service.Errorf("topic %s: %s (%s)", name, output.Graphic(message), kafkaErr.Message)
	default:
		return fmt.Errorf("topic %s: %w", name, err)
	}
}

// topicDone is the JSON output of chronos topic create and alter for one topic.
type topicDone struct {
	Topic      string `json:"topic"`
	Partitions int32  `json:"partitions,omitempty"`
}

func (t *topicCommand) newCreate() *cobra.Command {
	partitions, replicas, pairs := int32(-1), int16(-1), []string(nil)
	cmd := t.NewAdminCommand(&cobra.Command{
		Use:   "create TOPIC...",
		Short: "Create topics",
		Example: "  chronos topic create orders --partitions 4\n" +
			"  chronos topic create events --config retention.ms=86400000 --config cleanup.policy=compact",
		Args: AtLeastOne("TOPIC"),
	}, func(ctx context.Context, admin Admin, p *output.Printer, args []string) error {
		set, err := ParseConfigs(pairs)
		if err != nil {
			return err
		}
		responses, err := admin.CreateTopics(ctx, partitions, replicas, set, args...)
		if err != nil {
			return err
		}
		var rejected []error
		for _, one := range byName(responses) {
			if one.Err != nil {
				rejected = append(rejected, TopicError(one.Topic, one.Err, one.ErrMessage))
				continue
			}
			if err := p.Result(topicDone{one.Topic, one.NumPartitions}, "created: %s, %s",
				output.Visible(&one.Topic, nil),
				output.CountOf(int64(one.NumPartitions), "partition")); err != nil {
				return err
			}
		}
		return errors.Join(rejected...)
	})
	cmd.Flags().Int32Var(&partitions, "partitions", partitions,
		"number of partitions; -1 is the server's default")
	cmd.Flags().Int16Var(&replicas, "replicas", replicas,
		"replication factor; -1 is the server's default")
	cmd.Flags().StringArrayVar(&pairs, "config", nil, "a config, as name=value; may be repeated")
	return cmd
}

// ParseConfigs parses the name=value pairs of --config.
func ParseConfigs(words []string) (map[string]*string, error) {
	set := map[string]*string{}
	for _, word := range words {
		name, value, ok := strings.Cut(word, "=")
		if name = strings.TrimSpace(name); !ok || name == "" {
			return nil, usage.Errorf("--config must be name=value, not %q", word)
		}
		if earlier := set[name]; earlier != nil && *earlier != value {
			return nil, usage.Errorf("--config %s is given as %q and as %q, and only one can apply; give "+
				"it once", name, *earlier, value)
		}
		set[name] = &value
	}
	return set, nil
}

// topicListed is one entry in the output of chronos topic list.
type topicListed struct {
	Topic      string `json:"topic"`
	Partitions int    `json:"partitions"`
	Replicas   int    `json:"replicas"`
	Internal   bool   `json:"internal,omitempty"`
}

func (t *topicCommand) newList() *cobra.Command {
	internal := false
	cmd := t.NewAdminCommand(&cobra.Command{
		Use:     "list",
		Short:   "List the topics",
		Example: "  chronos topic list\n  chronos topic list -o json | jq -r .topic",
		Args:    usage.NoArguments,
	}, func(ctx context.Context, admin Admin, p *output.Printer, _ []string) error {
		topics, err := admin.ListTopicsWithInternal(ctx)
		if err != nil {
			return err
		}
		var all []topicListed
		for _, one := range topics.Sorted() {
			if internal || !one.IsInternal {
				all = append(all,
					topicListed{one.Topic, len(one.Partitions), one.Partitions.NumReplicas(), one.IsInternal})
			}
		}
		const none = "there are no topics; create one with chronos topic create"
		head := []string{"TOPIC", "PARTITIONS", "REPLICAS"}
		return output.List(p, all, none, head, func(l topicListed) []string {
			return []string{output.NameCell(l.Topic), strconv.Itoa(l.Partitions), strconv.Itoa(l.Replicas)}
		})
	})
	cmd.Flags().BoolVar(&internal, "internal", false, "include internal topics")
	return cmd
}

func (t *topicCommand) newAlter() *cobra.Command {
	partitions, pairs, defaults, yes := int32(0), []string(nil), []string(nil), false
	var cmd *cobra.Command
	cmd = t.NewAdminCommand(&cobra.Command{
		Use:   "alter TOPIC...",
		Short: "Add partitions to topics or change their configs",
		Example: "  chronos topic alter orders --partitions 8\n" +
			"  chronos topic alter orders --config retention.ms=-1 --default segment.ms",
		Args: AtLeastOne("TOPIC"),
	}, func(_ context.Context, admin Admin, p *output.Printer, args []string) error {
		set, err := ParseConfigs(pairs)
		if err != nil {
			return err
		}
		change := configs.Change{Kind: configs.Topic, Set: set, Defaults: defaults}
		if cmd.Flags().Changed("partitions") && partitions < 1 {
			return usage.Errorf("--partitions is %d; give the new total, or leave the flag out", partitions)
		}
		if len(set)+len(defaults) == 0 && partitions == 0 {
			return usage.Errorf("topic alter requires --partitions, --config or --default")
		}
		apply := func() error {
			return admin.alterAndReport(cmd.Context(), p, change, partitions, args)
		}
		if yes || !change.MayDelete() || !commonflag.HasTerminal(cmd) { // Scripts need no --yes.
			return apply()
		}
		return admin.confirmAlter(cmd, change, args, clock.ToMs(t.Clock.Now()), apply)
	})
	commonflag.Yes(cmd.Flags(), &yes)
	cmd.Flags().Int32Var(&partitions, "partitions", 0,
		"new total number of partitions, which can only grow; keys may then map to other partitions")
	cmd.Flags().StringArrayVar(&pairs, "config", nil,
		"a config to set, as name=value; may be repeated")
	cmd.Flags().StringArrayVar(&defaults, "default", nil,
		"a config to reset to its default; may be repeated")
	return cmd
}

func (c Admin) alterAndReport(
	ctx context.Context, p *output.Printer, change configs.Change, partitions int32, topics []string,
) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	rejected, err := c.alterTopics(ctx, change, int(partitions), topics)
	if err != nil {
		return err
	}
	var all []error
	for _, topic := range topics {
		if rejected[topic] != nil {
			all = append(all, rejected[topic])
			continue
		}
		p.Warn(queue.Texts(queue.TopicWarnings(ctx, c.Cluster(), topic, int(partitions)))...)
		err := p.Result(topicDone{topic, partitions}, "changed: %s", output.Visible(&topic, nil))
		if err != nil {
			return err
		}
	}
	return errors.Join(all...)
}

// alterTopics changes configs and adds partitions, and returns the rejections by topic. Adding
// partitions cannot be undone, so it is applied last. It is validated first, so that a topic whose
// partition count is rejected also keeps its configs.
func (c Admin) alterTopics(
	ctx context.Context, change configs.Change, partitions int, topics []string,
) (rejected map[string]error, err error) {
	rejected = map[string]error{}
	left := func() []string {
		return slices.DeleteFunc(slices.Clone(topics), func(t string) bool { return rejected[t] != nil })
	}
	type growth func(context.Context, int, ...string) (kadm.CreatePartitionsResponses, error)
	grow := func(send growth) error {
		if partitions == 0 || len(left()) == 0 {
			return nil
		}
		responses, err := send(ctx, partitions, left()...)
		for _, one := range responses {
			if one.Err != nil {
				rejected[one.Topic] = TopicError(one.Topic, one.Err, one.ErrMessage)
			}
		}
		return err
	}
	if err := grow(c.ValidateUpdatePartitions); err != nil {
		return nil, err
	}
	for _, change.Name = range left() {
		err := configs.Alter(ctx, c.Raw, false, change)
		if refusal, ok := errors.AsType[*service.Error](err); ok {
			rejected[change.Name] = TopicError(change.Name, refusal.Code, refusal.Message)
		} else if err != nil {
			return nil, err
		}
	}
	return rejected, grow(c.UpdatePartitions)
}

// topicDeleted is the JSON output of chronos topic delete for one topic.
type topicDeleted struct {
	Deleted string `json:"deleted"`
}

func (t *topicCommand) newDelete() *cobra.Command {
	var dryRun, yes bool
	var cmd *cobra.Command
	cmd = t.NewAdminCommand(&cobra.Command{
		Use:     "delete TOPIC...",
		Short:   "Delete topics and all their records, including pending records",
		Example: "  chronos topic delete orders --dry-run\n  chronos topic delete orders",
		Args:    AtLeastOne("TOPIC"),
	}, func(ctx context.Context, admin Admin, p *output.Printer, args []string) error {
		if dryRun {
			all, rejected, err := admin.topicsToDelete(ctx, args)
			if err = cmp.Or(err, printTopicsToDelete(p, all)); err != nil {
				return err
			}
			return errors.Join(append(rejected, commonflag.EndDryRun(p))...)
		}
		apply := func() error { return admin.deleteTopics(cmd.Context(), p, args) }
		if yes || !commonflag.HasTerminal(cmd) { // Scripts have never needed --yes.
			return apply()
		}
		return admin.confirmTopicDeletion(cmd, args, apply)
	})
	commonflag.DryRun(cmd.Flags(), &dryRun)
	commonflag.Yes(cmd.Flags(), &yes)
	return cmd
}

func (c Admin) deleteTopics(ctx context.Context, p *output.Printer, names []string) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	responses, err := c.DeleteTopics(ctx, names...)
	if err != nil {
		return err
	}
	var rejected []error
	for _, one := range byName(responses) {
		if one.Err != nil {
			rejected = append(rejected, TopicError(one.Topic, one.Err, one.ErrMessage))
			continue
		}
		err := p.Result(topicDeleted{one.Topic}, "deleted: %s", output.Visible(&one.Topic, nil))
		if err != nil {
			return err
		}
	}
	return errors.Join(rejected...)
}

// byName returns the responses sorted by topic name. kadm would sort them by the random topic IDs.
func byName[M ~map[string]V, V any](responses M) (all []V) {
	for _, name := range slices.Sorted(maps.Keys(responses)) {
		all = append(all, responses[name])
	}
	return all
}
