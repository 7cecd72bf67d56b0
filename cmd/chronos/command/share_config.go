package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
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
	var configs, defaults []string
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
		if len(configs)+len(defaults) == 0 {
			all, err := admin.shareConfigs(ctx, args[0])
			if err != nil {
				return err
			}
			return printShareConfigs(p, all)
		}
		set, err := parseConfigs(configs)
		if err != nil {
			return err
		}
		if err := admin.alterGroup(ctx, args[0], set, defaults); err != nil {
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
	cmd.Flags().StringArrayVar(&configs, "config", nil,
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
func (c kafkaClient) deliveryLimit(ctx context.Context, group string) int {
	all, _ := c.shareConfigs(ctx, group) // A failed lookup returns no configs.
	for _, one := range all {
		limit, err := strconv.Atoi(one.Value)
		if err == nil && one.Name == "share.delivery.count.limit" {
			return limit
		}
	}
	return 0
}

// configError converts an error code to an error, using the server's message if there is one.
func configError(group string, code int16, message *string) error {
	kafkaErr := kerr.TypedErrorForCode(code)
	switch {
	case kafkaErr == nil:
		return nil
	case message == nil || *message == "":
		return groupError(group, kafkaErr)
	default:
		return commandErrorf("group %s: %s (%s)", output.Visible(&group, nil), output.Graphic(*message),
			kafkaErr.Message)
	}
}

func (c kafkaClient) alterGroup(
	ctx context.Context, group string, set map[string]*string, defaults []string,
) error {
	var changes []kmsg.IncrementalAlterConfigsRequestResourceConfig
	for name, value := range set {
		changes = append(changes, kmsg.IncrementalAlterConfigsRequestResourceConfig{
			Name: name, Op: kmsg.IncrementalAlterConfigOpSet, Value: value,
		})
	}
	for _, name := range defaults {
		changes = append(changes, kmsg.IncrementalAlterConfigsRequestResourceConfig{
			Name: name, Op: kmsg.IncrementalAlterConfigOpDelete,
		})
	}
	r := kmsg.NewPtrIncrementalAlterConfigsRequest()
	r.Resources = []kmsg.IncrementalAlterConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group, Configs: changes},
	}
	resp, err := r.RequestWith(ctx, c.kgo)
	if err != nil {
		return err
	}
	for _, one := range resp.Resources {
		if err := configError(group, one.ErrorCode, one.ErrorMessage); err != nil {
			return err
		}
	}
	return nil
}

// shareConfigs returns the share group configs of a group, sorted by name.
func (c kafkaClient) shareConfigs(ctx context.Context, group string) (all []shareConfig, _ error) {
	r := kmsg.NewPtrDescribeConfigsRequest()
	r.Resources = []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group},
	}
	resp, err := r.RequestWith(ctx, c.kgo)
	if err != nil {
		return nil, err
	}
	for _, resource := range resp.Resources {
		if err := configError(group, resource.ErrorCode, resource.ErrorMessage); err != nil {
			return nil, err
		}
		for _, one := range resource.Configs {
			begins := func(prefix string) bool { return strings.HasPrefix(one.Name, prefix) }
			if !slices.ContainsFunc(shareConfigPrefixes, begins) {
				continue
			}
			shown := shareConfig{Name: one.Name, IsSet: one.Source == kmsg.ConfigSourceGroupConfig}
			if one.Value != nil {
				shown.Value = *one.Value
			}
			all = append(all, shown)
		}
	}
	slices.SortFunc(all, func(a, b shareConfig) int { return strings.Compare(a.Name, b.Name) })
	return all, nil
}

func printShareConfigs(p *output.Printer, all []shareConfig) error {
	return printRows(p, all, []string{"CONFIG", "VALUE", "SOURCE"}, func(c shareConfig) []string {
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

// printRows prints a table, or one JSON object for each of its rows.
func printRows[T any](p *output.Printer, all []T, head []string, row func(T) []string) error {
	rows := [][]string{head}
	for _, one := range all {
		if !p.JSON {
			rows = append(rows, row(one))
		} else if err := p.Object(one); err != nil {
			return err
		}
	}
	if p.JSON {
		return nil
	}
	return p.Table(rows)
}
