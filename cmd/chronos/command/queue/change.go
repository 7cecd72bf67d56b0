package queue

import (
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

const queueConfigHelp = `Change the settings of a queue, or show the configs of its group if no change is given.

The flags are those of chronos queue create, and the workers can keep running. A setting that you
leave out keeps its value, except that --ordered turns on --fair unless that was set. To turn a
switch off, write --ordered=false. The server validates all changes before the first is applied.

Partitions can only be added, which moves keys, and chronos topic replicas changes the replicas.
Queues with the same group or dead-letter topic share its settings.

--config and --default change any config of the group, atomically, and cannot be combined with the
settings. For them, the group does not have to exist. A retry config that has no value is inherited
from each topic.

Exit codes: 0 on success, 1 if the queue is missing or the server rejects the request or is
unreachable, 2 if the command line is invalid.`

// change is one run of chronos queue config.
type change struct {
	creation
	configs groupConfigs
}

func (s *shareCommand) newQueueConfig() *cobra.Command {
	c := &change{shareCommand: s}
	cmd := c.NewCommand(&cobra.Command{
		Use:   "config NAME",
		Short: "Change the settings of a queue, or show its configs",
		Long:  queueConfigHelp,
		Example: "  chronos queue config mails\n" +
			"  chronos queue config mails --attempts 4 --backoff 10s --dry-run\n" +
			"  chronos queue config payments --rate 0 --ordered=false\n" +
			"  chronos queue config sender --config chronos.share.topic.priority=urgent,bulk",
		Args: c.check, RunE: c.run,
	})
	c.Creation = queue.NewChange(cmd.Flags())
	c.configs.register(cmd)
	c.AddBootstrapFlags(cmd, &c.Bootstrap)
	return commonflag.TopicArgument(cmd, 0)
}

func (c *change) check(cmd *cobra.Command, args []string) error {
	switch named := c.Named(); {
	case len(args) != 1 || args[0] == "":
		return usage.Errorf("%s requires NAME; chronos queue list shows the queues", cmd.CommandPath())
	case len(named) == 0:
		return nil
	case c.configs.hasChanges():
		return usage.Errorf("--%s cannot be combined with --config or --default; run two commands",
			named[0])
	}
	return c.Check(args[0])
}

func (c *change) run(cmd *cobra.Command, args []string) error {
	if len(c.Named()) == 0 {
		c.configs.isDryRun = c.IsDryRun()
		return c.RunAdmin(cmd, []string{cmp.Or(c.Group(), args[0])}, c.configs.run)
	}
	p, err := c.apply(cmd)
	if err != nil {
		return err
	}
	return report{Printer: c.Printer(cmd), plan: p}.printChanges()
}

// printChanges lists the settings that a change writes, by the names of their flags.
func (r report) printChanges() error {
	defer r.Warn(queue.Texts(r.plan.Warnings)...)
	if r.JSON {
		return r.Object(r.plan)
	}
	var text strings.Builder
	for _, p := range r.plan.Parts() {
		if p.Action != queue.ActionNone {
			fmt.Fprintf(&text, "%s: %s %s\n", changeVerb(r.plan.DryRun), r.plan.Noun(p),
				output.Visible(&p.Name, nil))
		}
		for _, name := range p.Set {
			key := r.plan.Key(p, name)
			spell := func(value string) string { return output.Graphic(queue.Spell(key, name, value)) }
			fmt.Fprintf(&text, "  %s=%s", cmp.Or(key, name), spell(p.Settings[name]))
			if before := p.Before(name); before != "" && before != p.Settings[name] {
				fmt.Fprintf(&text, " (was %s)", spell(before))
			}
			fmt.Fprintln(&text)
		}
	}
	if text.Len() == 0 {
		fmt.Fprintln(&text, "unchanged: the queue already has these settings")
	} else if r.plan.DryRun {
		fmt.Fprintln(&text, commonflag.NothingChanged)
	}
	_, err := io.WriteString(r.Out, text.String())
	return err
}
