package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/signals"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/logqueue"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/cmd/chronos/worker"
	"github.com/chronosdb/chronosdb/cmd/chronos/worker/shell"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const workHelp = `Join a share group, and run a command for each record of one or more topics.

The command receives the record's value on standard input. Its environment has CHRONOS_JOB_TOPIC,
CHRONOS_JOB_PARTITION, CHRONOS_JOB_OFFSET, CHRONOS_JOB_KEY and CHRONOS_JOB_DELIVERY, which counts
from 1. A header such as trace-id is in CHRONOS_JOB_HEADER_TRACE_ID. The command's exit code
determines how the record is acknowledged:

  0      accepted: the job is finished
  65     rejected: the record is not redelivered, and goes to the dead-letter topic if there is one
  other  released: the record is redelivered after the group's backoff, up to its delivery limit

With --defer-exit-code, that code puts the job off for --defer-for, and uses no attempt.

The worker sends the exit code and both ends of the output to the broker, as a failure's reason.

The worker renews the record's lock while the command runs, and does not prefetch. It reports a
failed acknowledgement on standard error. On a signal, the worker lets the commands finish and
leaves the group. A second signal kills the commands and their children. A command has no terminal.

The command's process group is killed when the lock is lost, because another worker then gets the
record. That happens when the worker dies, when its connection breaks, and when the lock expires
without a renewal. An orderly restart of a broker, a drain or a move does not end the lock.

To avoid failing every record in the queue, the worker exits if its first job, or two records in a
row, end with a shell's exit code 126 or 127, or if a job fails while its output pipe is closed.

` + newGroupHelp

// splitAtDash returns GROUP TOPIC... and the job's command, or nothing if "--" is missing or
// precedes GROUP. Without "--", the job's flags would be parsed as flags of chronos.
func splitAtDash(cmd *cobra.Command, args []string) (names, program []string) {
	dash := cmd.ArgsLenAtDash()
	if dash <= 0 {
		return nil, nil
	}
	// args includes the values of --topic, but the position of the dash does not count them.
	dash += len(args) - cmd.Flags().NArg()
	return args[:dash], args[dash:]
}

func (s *shareCommand) newWork() *cobra.Command {
	flags, deferral := workerFlags{concurrency: 1}, deferFlags{wait: deferForDefault}
	cmd := &cobra.Command{
		Use:   "work GROUP TOPIC... [flags] -- COMMAND [ARG...]",
		Short: "Run a command for each record, as a member of a share group",
		Long:  workHelp,
		Example: "  chronos share work mailers mails -- ./send-mail\n" +
			"  chronos share work mailers urgent bulk --concurrency 8 --timeout 5m -- ./send-mail\n" +
			"  chronos share work mailers mails --count 3 -- sh -c 'echo \"$CHRONOS_JOB_OFFSET: $(cat)\"'",
		Args: func(cmd *cobra.Command, args []string) error {
			names, program := splitAtDash(cmd, args)
			if len(names) < 2 || len(program) == 0 {
				return usage.Errorf("%s requires GROUP TOPIC -- COMMAND", cmd.CommandPath())
			}
			return cmp.Or(flags.check(cmd, names), deferral.check(cmd))
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			names, program := splitAtDash(cmd, args)
			if err := shell.CheckCommand(program[0]); err != nil {
				return err
			}
			runner, err := shell.NewRunner(program, os.Stdout, os.Stderr, s.Clock)
			if err != nil {
				return err
			}
			defer runner.Close()
			runner.PutOffCode, runner.PutOffFor = int(deferral.code), deferral.wait
			return s.runWorker(cmd, &flags, names, runner.Handle)
		},
	}
	cmd.Flags().SortFlags = false
	s.AddBootstrapFlags(cmd, &s.Bootstrap)
	flags.register(cmd, 0,
		"kill a command that runs for longer, and count a failed attempt (default: the queue's)")
	deferral.register(cmd)
	return commonflag.TopicArgument(cmd, 1)
}

// deferCodeMax is the last exit code that a shell does not use itself.
const deferCodeMax, deferForDefault = 125, time.Minute

// deferFlags holds the flags with which a command can put its job off.
type deferFlags struct {
	code int64
	wait time.Duration
}

func (f *deferFlags) register(cmd *cobra.Command) {
	cmd.Flags().Var(flagvalue.Integer(&f.code, 1, deferCodeMax), "defer-exit-code",
		"the exit code that puts a job off without using an attempt, such as 75")
	cmd.Flags().Var(flagvalue.Duration(&f.wait, time.Millisecond, ledger.RetryAfterMax), "defer-for",
		"how long --defer-exit-code puts a job off")
}

func (f *deferFlags) check(cmd *cobra.Command) error {
	if f.code == 0 && cmd.Flags().Changed("defer-for") {
		return usage.Errorf("--defer-for needs --defer-exit-code")
	}
	return nil
}

const stopCancelledFlag = "stop-cancelled"

// workerFlags holds the flags that chronos share work and chronos share push have in common.
type workerFlags struct {
	count, concurrency int64
	timeout            time.Duration
	hasNoBrake         bool // only chronos share push has a brake
	stopsCancelled     bool
}

// register adds the flags to cmd, with the current values as their defaults.
func (f *workerFlags) register(cmd *cobra.Command, timeoutMin time.Duration, timeoutUsage string) {
	cmd.Flags().Var(flagvalue.Integer(&f.concurrency, 1, worker.ConcurrencyMax), "concurrency",
		"how many jobs run at once")
	cmd.Flags().Var(flagvalue.Duration(&f.timeout, timeoutMin, metadata.TimeoutMax), "timeout",
		timeoutUsage)
	cmd.Flags().Lookup("timeout").DefValue = ""
	cmd.Flags().Int64VarP(&f.count, "count", "n", 0,
		"stop after this many deliveries, whatever their outcome")
	cmd.Flags().BoolVar(&f.stopsCancelled, stopCancelledFlag, false,
		"abort a running job when it is cancelled, instead of letting it finish")
}

// check validates the flags, and the arguments GROUP TOPIC...
func (f *workerFlags) check(cmd *cobra.Command, names []string) error {
	if cmd.Flags().Changed("count") && f.count < 1 {
		return usage.Errorf("--count is %d; want 1 or more, or leave it out", f.count)
	}
	topics := names[1:]
	for i, topic := range topics {
		switch {
		case strings.Contains(topic, ","):
			return usage.Errorf("%s is not a topic; separate several topics with spaces",
				output.Visible(&topic, nil))
		case slices.Contains(topics[:i], topic):
			return usage.Errorf("topic %s is named twice", output.Visible(&topic, nil))
		}
	}
	return namedGroups(cmd, names[:1])
}

// runWorker passes the jobs of GROUP TOPIC... to a handler until the worker stops.
func (s *shareCommand) runWorker(
	cmd *cobra.Command, f *workerFlags, names []string, handler worker.Handler,
) error {
	client, err := s.Bootstrap.NewClient("chronos-share-"+cmd.Name(), worker.ClientOption())
	if err != nil {
		return err
	}
	defer client.Close()
	requests, stop := signals.ForWorker()
	defer stop()
	// The main loop logs, and must renew locks and take signals even if nothing reads the log.
	log := logqueue.NewPlain(cmd.ErrOrStderr())
	cmd.SetErr(log)
	defer log.Flush()
	group := names[0]
	if cmd.Parent().Name() == "queue" {
		if mayJoin, err := s.awaitQueue(cmd, group, names[1], requests); !mayJoin {
			return s.workerError(group, err)
		}
	}
	return s.workerError(group, worker.Run(cmd.Context(), worker.Options{
		Client: client, Clock: s.Clock, Group: group, Topics: names[1:], Handler: handler,
		Concurrency: int(f.concurrency), Timeout: f.timeout, Count: f.count, HasNoBrake: f.hasNoBrake,
		Signals: requests, Log: log, StopsCancelled: f.stopsCancelled,
		FollowsQueue:  !cmd.Flags().Changed("timeout"),
		DeliveryLimit: func(ctx context.Context) int { return deliveryLimit(ctx, client, group) },
	}))
}

// workerError adds context to the error that stopped a worker.
func (s *shareCommand) workerError(group string, err error) error {
	var kafkaErr *kerr.Error
	var topicErr *worker.TopicError
	switch {
	case errors.Is(err, shell.ErrCannotStart), errors.Is(err, shell.ErrNoReader):
		return err
	case errors.As(err, &topicErr) &&
		(errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.InvalidTopicException)):
		return command.TopicError(topicErr.Topic, topicErr.Err, "")
	case errors.As(err, &kafkaErr):
		about := "group " + output.Visible(&group, nil)
		if topicErr != nil {
			about += ", topic " + output.Visible(&topicErr.Topic, nil)
		}
		return fmt.Errorf("%s: %s (%s)", about, output.Graphic(kafkaErr.Description), kafkaErr.Message)
	default:
		return s.WithConnectHint(err)
	}
}
