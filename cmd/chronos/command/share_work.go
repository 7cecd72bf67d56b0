package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/cmd/chronos/worker"
)

const workHelp = `Join a share group, and run a command for each record of a topic, one at a time.
Start several workers to run jobs in parallel.

The command receives the record's value on standard input. Its environment has CHRONOS_JOB_TOPIC,
CHRONOS_JOB_PARTITION, CHRONOS_JOB_OFFSET, CHRONOS_JOB_KEY and CHRONOS_JOB_DELIVERY, which counts
from 1. Its exit code determines how the record is acknowledged:

  0      accepted: the job is finished
  65     rejected: the record is not redelivered, and goes to the dead-letter topic if there is one
  other  released: the record is redelivered after the group's backoff, up to its delivery limit

The worker renews the record's lock while the command runs, and does not prefetch. It fetches the
next record once the acknowledgement is durable, and reports a failed acknowledgement on standard
error. On a signal, the worker lets the command finish and leaves the group. A second signal kills
the command and its children. The command has no terminal.

The command's process group is killed when the lock is lost, because another worker then gets the
record. That happens when the worker dies, when its connection breaks, when the partition's leader
changes, and when the lock expires without a renewal.

To avoid failing every record in the queue, the worker exits if its first job, or two records in a
row, end with a shell's exit code 126 or 127, or if a job fails while its output pipe is closed.

A new group starts at the end of the topic, unless you set share.auto.offset.reset=earliest with
chronos share config.`

// workArguments requires "--" before the job's command. Without it, the job's flags would be parsed
// as flags of chronos.
func workArguments(cmd *cobra.Command, args []string) error {
	// args includes the value of --topic, but the position of the dash does not count it.
	dash := cmd.ArgsLenAtDash()
	if dash > 0 && dash+len(args)-cmd.Flags().NArg() == 2 && len(args) > 2 {
		return namedGroups(cmd, args[:1])
	}
	return usage.Errorf("%s requires GROUP TOPIC -- COMMAND", cmd.CommandPath())
}

func (s *shareCommand) newWork() *cobra.Command {
	var count int64
	cmd := &cobra.Command{
		Use:   "work GROUP TOPIC [flags] -- COMMAND [ARG...]",
		Short: "Run a command for each record, as a member of a share group",
		Long:  workHelp,
		Example: "  chronos share work mailers mails -- ./send-mail\n" +
			"  chronos share work mailers mails --count 3 -- sh -c 'echo \"$CHRONOS_JOB_OFFSET: $(cat)\"'",
		Args: workArguments,
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("count") && count < 1 {
				return usage.Errorf("--count is %d; want 1 or more, or leave it out", count)
			}
			if err := worker.CheckCommand(args[2]); err != nil {
				return err
			}
			client, err := s.bootstrap.NewClient("chronos-share-work", worker.ClientOption())
			if err != nil {
				return err
			}
			defer client.Close()
			signals := make(chan os.Signal, 2)
			signal.Notify(signals, syscall.SIGTERM, os.Interrupt)
			if !signal.Ignored(syscall.SIGHUP) { // Under nohup, SIGHUP stays ignored.
				signal.Notify(signals, syscall.SIGHUP)
			}
			defer signal.Stop(signals)
			// Ctrl-C also ends a program that reads the worker's output, such as tee, while the worker still
			// has a job to acknowledge. Catch SIGPIPE instead of ignoring it, because jobs would inherit an
			// ignored signal.
			pipes := make(chan os.Signal, 1)
			signal.Notify(pipes, syscall.SIGPIPE)
			defer signal.Stop(pipes)
			return s.workError(args[0], args[1], worker.Run(cmd.Context(), worker.Options{
				Client: client, Clock: s.clock, Group: args[0], Topic: args[1], Command: args[2:],
				Count: count, Signals: signals, Out: cmd.OutOrStdout(), Err: cmd.ErrOrStderr(),
				DeliveryLimit: func(ctx context.Context) int {
					return kafkaClient{kgo: client}.deliveryLimit(ctx, args[0])
				},
			}))
		},
	}
	cmd.Flags().SortFlags = false
	s.AddBootstrapFlags(cmd, &s.bootstrap)
	cmd.Flags().Int64VarP(&count, "count", "n", 0,
		"stop after this many deliveries, whatever their outcome")
	return commonflag.TopicArgument(cmd, 1)
}

// workError adds context to the error that stopped a worker.
func (s *shareCommand) workError(group, topic string, err error) error {
	var kafkaErr *kerr.Error
	switch {
	case errors.Is(err, worker.ErrCannotStart), errors.Is(err, worker.ErrNoReader):
		return err
	case errors.Is(err, kerr.UnknownTopicOrPartition), errors.Is(err, kerr.InvalidTopicException):
		return topicError(topic, err, "")
	case errors.As(err, &kafkaErr):
		return fmt.Errorf("group %s: %s (%s)", output.Visible(&group, nil),
			output.Graphic(kafkaErr.Description), kafkaErr.Message)
	default:
		return s.withConnectHint(err)
	}
}
