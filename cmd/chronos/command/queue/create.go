package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

const createHelp = `Create a job queue that loses no job. It has three parts:

  the topic NAME         Retention keeps each job until the group has finished it.
  the share group NAME   It starts at the earliest job, gets only committed jobs, and retries a
                         failed job after a backoff with jitter.
  the topic dlq.NAME     It keeps the jobs that were rejected or failed their final attempt.

With --workflows, the queue holds the runs of workflows, which chronos run manages. It needs a new
topic, and has no dead-letter topic.

With --group, the ACLs may give you or the group's workers dlq.GROUP, but not dlq.NAME, because the
topic is another team's. A new dead-letter topic is then called dlq.GROUP.

The server validates all steps before the first is applied. The command is safe to repeat, and it
completes a run that was interrupted. It can also turn an existing topic into a queue, which then
gets all its records, except the jobs that were cancelled or replaced before.

The command never moves a group's offsets, and never replaces a setting. If an existing setting
contradicts a flag or makes the queue unsafe, the command changes nothing, prints the command that
changes the setting, and exits with 1. chronos queue config changes settings with the same flags.

Exit codes: 0 on success, 1 if the queue differs or the server rejects the request or is
unreachable, 2 if the command line is invalid.`

// creation is one run of chronos queue create, or of chronos queue config with settings.
type creation struct {
	*shareCommand
	*queue.Creation
}

func (s *shareCommand) newCreate() *cobra.Command {
	c := &creation{shareCommand: s}
	cmd := c.NewCommand(&cobra.Command{
		Use:   "create NAME",
		Short: "Create a job queue with retries and a dead-letter topic",
		Long:  createHelp,
		Example: "  chronos queue create mails\n" +
			"  chronos queue create mails --attempts 4 --backoff 10s --dry-run\n" +
			"  chronos queue create payments --ordered --rate 100/s --concurrency 10\n" +
			"  chronos queue create billing --workflows --retention 30d",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return usage.Errorf("%s requires exactly one NAME", cmd.CommandPath())
			}
			return c.Check(args[0])
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return c.run(cmd) },
	})
	c.Creation = queue.New(cmd.Flags())
	c.AddBootstrapFlags(cmd, &c.Bootstrap)
	return commonflag.TopicArgument(cmd, 0)
}

// apply returns the plan that was applied or validated, or that has conflicts.
func (c *creation) apply(cmd *cobra.Command) (*queue.Plan, error) {
	ctx, cancel := context.WithTimeout(cmd.Context(), command.Timeout)
	defer cancel()
	connect := func() (service.Cluster, error) { return c.Bootstrap.Connect("chronos-queue") }
	p, err := c.Run(ctx, c.Clock, connect)
	if err != nil {
		return nil, c.explain(cmd.Context(), err)
	}
	return p, nil
}

func (c *creation) run(cmd *cobra.Command) error {
	p, err := c.apply(cmd)
	if err != nil {
		return err
	}
	r := report{c.Printer(cmd), p, addressFlags(cmd)}
	if len(p.Conflicts()) > 0 {
		return cmp.Or(r.printConflicts(),
			c.outcome(fmt.Errorf("existing settings conflict with queue %s", p.Topic.Name)))
	}
	return r.print()
}

// explain adds to an error what the user can do, and whether anything was changed.
func (c *creation) explain(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		err = errors.New("interrupted")
	case c.IsUnreachable(err):
		err = fmt.Errorf("%s: %w; %w", c.Bootstrap.Addr, err, remote.ErrNoBroker)
	}
	return c.outcome(err)
}

func (c *creation) outcome(err error) error {
	if c.HasBegun() {
		return fmt.Errorf("%w; %s, so run this command again", err, c.Remainder())
	}
	return fmt.Errorf("%w; nothing was changed", err)
}

// addressFlags returns the flags with which the user has chosen the server, for the commands that
// the output suggests.
func addressFlags(cmd *cobra.Command) (text string) {
	for _, name := range []string{"bootstrap", "profile"} {
		if f := cmd.Flags().Lookup(name); f.Changed {
			text += " --" + name + " " + output.ShellWord(f.Value.String())
		}
	}
	return text
}
