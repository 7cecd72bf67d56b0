package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const shareConfigHelp = `Set the configs of a share group, or show them if no change is given.

The group does not have to exist, so you can set share.auto.offset.reset before its first member
joins. The changes of one command are applied atomically. A retry config that has no value is
inherited from each topic.`

// shareConfigPrefixes distinguish share group configs from the configs of other group types.
var shareConfigPrefixes = []string{"share.", "chronos.share.", "errors.deadletterqueue."}

// shareConfig is one config of a group.
type shareConfig struct {
	Name  string `json:"name"`
	Value string `json:"value"`
	IsSet bool   `json:"set"` // false if Value is the default
}

// shareChanged is the JSON output of chronos share config after a change.
type shareChanged struct {
	Changed string `json:"changed"`
}

func (s *shareCommand) newConfig() *cobra.Command {
	var pairs, defaults []string
	var cmd *cobra.Command
	cmd = s.newAdminCommand(&cobra.Command{
		Use:   "config GROUP",
		Short: "Set or show the configs of a share group",
		Long:  shareConfigHelp,
		Example: "  chronos share config mailers\n" +
			"  chronos share config mailers --config share.auto.offset.reset=earliest \\\n" +
			"    --config chronos.share.retry.backoff.ms=1000 --default share.delivery.count.limit",
		Args: cobra.MatchAll(oneGroup, namedGroups),
	}, func(ctx context.Context, admin kafkaClient, p *output.Printer, args []string) error {
		if len(pairs)+len(defaults) == 0 {
			all, err := configs.Query{Kind: configs.Group}.Get(ctx, admin.kgo, args[0])
			if err != nil {
				return err
			}
			return printShareConfigs(p, all)
		}
		set, err := parseConfigs(pairs)
		if err != nil {
			return err
		}
		change := configs.Change{Kind: configs.Group, Name: args[0], Set: set, Defaults: defaults}
		if err := configs.Alter(ctx, admin.kgo, false, change); err != nil {
			return err
		}
		if topic := set[metadata.ConfigDeadLetterTopic]; topic != nil && *topic != "" {
			admin.checkDeadLetterTopic(ctx, cmd.ErrOrStderr(), *topic)
		}
		if list := set[metadata.ConfigSharePriority]; list != nil && *list != "" {
			admin.checkPriorityTopics(ctx, cmd.ErrOrStderr(), *list)
		}
		return p.Result(shareChanged{args[0]}, "changed: %s", output.Visible(&args[0], nil))
	})
	cmd.Flags().StringArrayVar(&pairs, "config", nil,
		"a config to set, as name=value; may be repeated")
	cmd.Flags().StringArrayVar(&defaults, "default", nil,
		"a config to reset to its default; may be repeated")
	return cmd
}

// checkDeadLetterTopic prints a warning if a topic cannot take dead-letter records. It prints
// nothing if the lookup fails, because the group's change has succeeded.
func (c kafkaClient) checkDeadLetterTopic(ctx context.Context, errOut io.Writer, topic string) {
	const enable = metadata.ConfigDeadLetterQueue + "=true"
	all, err := c.DescribeTopicConfigs(ctx, topic)
	if err != nil || len(all) != 1 {
		return
	}
	var problem, verb string
	switch {
	case errors.Is(all[0].Err, kerr.UnknownTopicOrPartition):
		problem, verb = "does not exist", "create"
	case all[0].Err == nil && !slices.ContainsFunc(all[0].Configs, enablesDeadLetters):
		problem, verb = "does not accept dead-letter records", "alter"
	default:
		return
	}
	name := output.Visible(&topic, nil)
	fmt.Fprintf(errOut, "chronos: warning: topic %s %s; run chronos topic %s %s --config %s\n",
		name, problem, verb, name, enable)
}

// checkPriorityTopics prints a warning for each missing topic in a valid list of priorities. After
// a typo, the intended topic is unlisted, and so comes last.
func (c kafkaClient) checkPriorityTopics(ctx context.Context, errOut io.Writer, list string) {
	var topics []string
	for item := range strings.SplitSeq(list, ",") {
		name, _, _ := strings.Cut(item, ":")
		topics = append(topics, strings.TrimSpace(name))
	}
	all, _ := c.DescribeTopicConfigs(ctx, topics...) // The group's change has succeeded anyway.
	for _, topic := range all {
		if errors.Is(topic.Err, kerr.UnknownTopicOrPartition) {
			fmt.Fprintf(errOut, "chronos: warning: topic %s in %s does not exist; check its spelling\n",
				topic.Name, metadata.ConfigSharePriority)
		}
	}
}

func enablesDeadLetters(c kadm.Config) bool {
	return c.Key == metadata.ConfigDeadLetterQueue && strings.EqualFold(c.MaybeValue(), "true")
}

// deliveryLimit returns a group's share.delivery.count.limit, or 0 if the lookup fails.
func deliveryLimit(ctx context.Context, broker kmsg.Requestor, id string) int {
	all, _ := configs.Query{Kind: configs.Group}.Get(ctx, broker, id)
	limit, _ := strconv.Atoi(all["share.delivery.count.limit"].Text)
	return limit
}

func printShareConfigs(p *output.Printer, described map[string]configs.Config) error {
	var all []shareConfig
	for _, name := range slices.Sorted(maps.Keys(described)) {
		begins := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
		if slices.ContainsFunc(shareConfigPrefixes, begins) {
			all = append(all, shareConfig{name, described[name].Text, described[name].IsSet})
		}
	}
	return output.Rows(p, all, []string{"CONFIG", "VALUE", "SOURCE"}, func(c shareConfig) []string {
		row := []string{c.Name, "-", "default"}
		if c.Value != "" {
			row[1] = output.Visible(&c.Value, nil)
		}
		if c.IsSet {
			row[2] = "group"
		}
		return row
	})
}
