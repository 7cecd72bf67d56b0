package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const createHelp = `Create a job queue that loses no job. It has three parts:

  the topic NAME         Retention keeps each job until the group has finished it.
  the share group NAME   It starts at the earliest job, gets only committed jobs, and retries a
                         failed job after a backoff with jitter.
  the topic dlq.NAME     It gets the jobs that were rejected or failed their final attempt.

The server validates all steps before the first is applied. The command is safe to repeat, and it
completes a run that was interrupted. It can also turn an existing topic into a queue.

The command never moves a group's offsets, and never replaces a setting. If an existing setting
contradicts a flag or makes the queue unsafe, the command changes nothing, prints the command that
changes the setting, and exits with 1.

Exit codes: 0 on success, 1 if the queue differs or the server rejects the request or is
unreachable, 2 if the command line is invalid.`

// timeout limits the whole command, and outlasts a leader change. retryPause is the time between
// two attempts.
const timeout, retryPause = 30 * time.Second, 100 * time.Millisecond

// New returns the chronos queue command.
func New(c clock.Clock) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "queue",
		Short: "Create a job queue: a topic, a share group and a dead-letter topic",
		Long:  "Create a job queue. Use chronos share to run its workers and to manage it.",
		Args:  cobra.ArbitraryArgs, // RunE reports unknown subcommands.
		RunE:  usage.HelpOrNearest,
	}
	cmd.AddCommand(newCreate(c))
	return cmd
}

// creation is one run of chronos queue create.
type creation struct {
	remote.Command
	clock     clock.Clock
	bootstrap remote.Broker
	o         *options
	admin     admin
	// first is the first plan that was applied, in whole or in part. It is nil until then.
	first *plan
	// isConnected is set if the bootstrap broker has responded in the latest attempt.
	isConnected bool
}

func newCreate(clk clock.Clock) *cobra.Command {
	c := &creation{Command: remote.New(clk), clock: clk, o: newOptions()}
	cmd := c.NewCommand(&cobra.Command{
		Use:   "create NAME",
		Short: "Create a job queue with retries and a dead-letter topic",
		Long:  createHelp,
		Example: "  chronos queue create mails\n" +
			"  chronos queue create mails --attempts 4 --backoff 10s --dry-run\n" +
			"  chronos queue create payments --ordered --rate 100/s --concurrency 10",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return usage.Errorf("%s requires exactly one NAME", cmd.CommandPath())
			}
			return c.o.check(args[0])
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return c.run(cmd) },
	})
	c.o.register(cmd.Flags())
	c.AddBootstrapFlags(cmd, &c.bootstrap)
	return commonflag.TopicArgument(cmd, 0)
}

// failure is an error that the command has found itself, and that a retry cannot cure.
type failure struct{ error }

func failuref(format string, args ...any) error { return failure{fmt.Errorf(format, args...)} }

func (c *creation) run(cmd *cobra.Command) error {
	ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
	defer cancel()
	p, err := c.attempt(ctx)
	for c.o.giveWay(err) || c.isTransient(err) && c.pause(ctx) {
		cause := err
		if p, err = c.attempt(ctx); err != nil && ctx.Err() != nil {
			err = cause // It says more than the timeout.
		}
	}
	if err != nil {
		return c.explain(cmd.Context(), err)
	}
	r := report{c.Printer(cmd), p, addressFlags(cmd)}
	if p.hasConflicts() {
		return cmp.Or(r.printConflicts(), c.explain(cmd.Context(),
			failuref("existing settings conflict with queue %s", c.o.name)))
	}
	r.plan = cmp.Or(c.first, p)
	return r.print()
}

// isTransient reports whether a new plan may succeed. A topic that already exists, or a group that
// has members, means that another client has acted since the plan was made. If only the
// bootstrap broker is reachable, the cluster is about to replace a leader.
func (c *creation) isTransient(err error) bool {
	return kerr.IsRetriable(err) || errors.Is(err, kerr.TopicAlreadyExists) ||
		errors.Is(err, kerr.NonEmptyGroup) || c.isConnected && isConnectionError(err)
}

func isConnectionError(err error) bool {
	return err != nil && !errors.As(err, new(failure)) && !errors.As(err, new(*kerr.Error))
}

func (c *creation) pause(ctx context.Context) bool {
	timer := c.clock.NewTimer(retryPause)
	defer timer.Stop()
	select {
	case <-timer.C():
		return true
	case <-ctx.Done():
		return false
	}
}

// attempt plans what is missing, validates it, and applies it unless the plan has conflicts.
func (c *creation) attempt(ctx context.Context) (*plan, error) {
	// A new client has no cached brokers, leaders or coordinators that may have failed the last one.
	client, err := c.bootstrap.NewClient("chronos-queue", kgo.MetadataMinAge(retryPause))
	if err != nil {
		return nil, failure{err}
	}
	defer client.Close()
	c.admin = admin{client}
	broker, err := c.admin.anyBroker(ctx)
	if c.isConnected = err == nil; err != nil {
		return nil, err
	}
	s, err := c.admin.look(ctx, c.o, broker)
	if err != nil {
		return nil, err
	}
	p := new(makePlan(c.o, &s))
	group := output.Visible(&c.o.group, nil)
	switch {
	case s.deadLetterTopic == c.o.name:
		return nil, failuref("%s is the dead-letter topic of group %s; choose another ID with --group",
			c.o.name, group)
	case p.hasConflicts() || !p.hasSteps():
		return p, nil
	case p.SetsOffsets && s.members > 0:
		return nil, failuref("group %s has members that do not subscribe to %s, so it cannot get start "+
			"offsets there; stop the members, or subscribe them first", group, c.o.name)
	}
	if err := c.validate(ctx, p); err != nil || c.o.dryRun {
		return p, err
	}
	c.first = cmp.Or(c.first, p)
	return p, c.apply(ctx, p)
}

// validate has the server check all steps of a plan.
func (c *creation) validate(ctx context.Context, p *plan) error {
	return inOrder(
		func() error { return c.admin.createTopics(ctx, true, &p.Topic, &p.DeadLetters) },
		func() error { return c.admin.setConfigs(ctx, true, p) },
		func() error { return c.admin.validateOffsets(ctx, p) },
	)
}

// apply runs the steps of a plan. The group's configs come before a new topic, because workers may
// be waiting for that topic, and would otherwise start with Kafka's defaults.
func (c *creation) apply(ctx context.Context, p *plan) error {
	return inOrder(
		func() error { return c.admin.createTopics(ctx, false, &p.DeadLetters) },
		func() error { return c.admin.setConfigs(ctx, false, p) },
		func() error { return c.admin.createTopics(ctx, false, &p.Topic) },
		func() error { return c.admin.setOffsets(ctx, p) },
	)
}

func inOrder(steps ...func() error) (err error) {
	for i := 0; err == nil && i < len(steps); i++ {
		err = steps[i]()
	}
	return err
}

// explain adds to an error what the user can do, and whether anything was changed.
func (c *creation) explain(ctx context.Context, err error) error {
	switch {
	case ctx.Err() != nil:
		err = errors.New("interrupted")
	case errors.Is(err, kerr.InvalidConfig) && strings.Contains(err.Error(), configAttempts):
		err = fmt.Errorf("%w; choose --attempts in that range, or change the server's "+
			"--group-share-min-delivery-count-limit or --group-share-max-delivery-count-limit", err)
	case isConnectionError(err) && !c.isConnected:
		err = fmt.Errorf("%s: %w; %w", c.bootstrap.Addr, err, remote.ErrNoBroker)
	}
	if c.first != nil {
		return fmt.Errorf("%w; the queue may be incomplete, so run this command again", err)
	}
	return fmt.Errorf("%w; nothing was changed", err)
}

// addressFlags returns the flags with which the user has chosen the server, for the commands that
// the output suggests.
func addressFlags(cmd *cobra.Command) (text string) {
	for _, name := range []string{"bootstrap", "profile"} {
		if f := cmd.Flags().Lookup(name); f.Changed {
			text += " --" + name + " " + shellWord(f.Value.String())
		}
	}
	return text
}
