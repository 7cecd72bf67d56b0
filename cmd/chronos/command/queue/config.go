package queue

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
)

const shareConfigHelp = `Set the configs of a share group, or show them if no change is given.

The group does not have to exist, so you can set share.auto.offset.reset before its first member
joins. The changes of one command are applied atomically. A retry config that has no value is
inherited from each topic. For a queue, chronos queue config has a flag for each common setting.`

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
	Changed  string `json:"changed"`
	IsDryRun bool   `json:"dry_run,omitempty"`
}

// groupConfigs holds the flags that change a group's configs by their own names.
type groupConfigs struct {
	pairs, defaults []string
	isDryRun        bool
}

func (s *shareCommand) newConfig() *cobra.Command {
	var g groupConfigs
	cmd := s.NewAdminCommand(&cobra.Command{
		Use:   "config GROUP",
		Short: "Set or show the configs of a share group",
		Long:  shareConfigHelp,
		Example: "  chronos share config mailers\n" +
			"  chronos share config mailers --config share.auto.offset.reset=earliest \\\n" +
			"    --config chronos.share.retry.backoff.ms=1000 --default share.delivery.count.limit",
		Args: oneNamedGroup,
	}, g.run)
	g.register(cmd)
	return cmd
}

func (g *groupConfigs) register(cmd *cobra.Command) {
	cmd.Flags().StringArrayVar(&g.pairs, "config", nil,
		"a group config to set, as name=value; may be repeated")
	cmd.Flags().StringArrayVar(&g.defaults, "default", nil,
		"a group config to reset to its default; may be repeated")
}

func (g *groupConfigs) hasChanges() bool { return len(g.pairs)+len(g.defaults) > 0 }

// run changes or shows the configs of the group args[0].
func (g *groupConfigs) run(
	ctx context.Context, admin command.Admin, p *output.Printer, args []string,
) error {
	if !g.hasChanges() {
		all, err := configs.Query{Kind: configs.Group}.Get(ctx, admin.Raw, args[0])
		if err != nil {
			return err
		}
		return printShareConfigs(p, all)
	}
	set, err := command.ParseConfigs(g.pairs)
	if err != nil {
		return err
	}
	change := configs.Change{Kind: configs.Group, Name: args[0], Set: set, Defaults: g.defaults}
	if err := configs.Alter(ctx, admin.Raw, g.isDryRun, change); err != nil {
		return err
	}
	p.Warn(queue.Texts(queue.Warnings(ctx, admin.Cluster(), args[0], set))...)
	return p.Result(shareChanged{args[0], g.isDryRun}, "%s: %s", changeVerb(g.isDryRun),
		output.Visible(&args[0], nil))
}

func changeVerb(isDryRun bool) string {
	if isDryRun {
		return "would change"
	}
	return "changed"
}

// deliveryLimit returns a group's share.delivery.count.limit, or 0 if the lookup fails.
func deliveryLimit(ctx context.Context, broker kmsg.Requestor, id string) int {
	all, _ := configs.Query{Kind: configs.Group}.Get(ctx, broker, id)
	limit, _ := strconv.Atoi(all[queue.ConfigAttempts].Text)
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
