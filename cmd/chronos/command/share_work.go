package command

import (
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/cmd/chronos/worker"
)

const workHelp = `Join a share group, and run a command for each record of a topic, one at a time.
Start it several times to have several run.

The command has the record's value on standard input, and in its environment CHRONOS_JOB_TOPIC,
CHRONOS_JOB_PARTITION, CHRONOS_JOB_OFFSET, CHRONOS_JOB_KEY and CHRONOS_JOB_DELIVERY, which counts
from 1. Its exit code says what becomes of the record:

  0      accepted: it is done
  65     rejected: it does not come again, and goes to the dead-letter topic if there is one
  other  released: it comes again after the group's backoff, up to its delivery limit

The record's lock is renewed for as long as the command runs, and no record is fetched ahead. The
next one is taken when the acknowledgement is durable; one that is refused is told on standard
error. At a signal the worker lets the command finish and leaves the group; a second signal kills
the command with its children. The command has no terminal.

The command's process group is killed when the lock is lost, because another worker then gets the
record. That happens when the worker dies, when its connection breaks, when the partition's leader
changes, and when the lock expires without a renewal.

The worker ends rather than fail the whole queue: when its first job, or two records in a row, end
with a shell's 126 or 127, and when a job fails whose output nobody reads any more.

A new group begins at the end of the topic, unless chronos share config has given it
share.auto.offset.reset=earliest.`

// workArguments wants the dashes, or the command's flags would be taken for ours.
func workArguments(cmd *cobra.Command, args []string) error {
	if cmd.ArgsLenAtDash() == 2 && len(args) > 2 {
		return namedGroups(cmd, args[:1])
	}
	return usage.Errorf("%s wants GROUP TOPIC -- COMMAND", cmd.CommandPath())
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
			client, err := remote.NewKafkaClient(s.bootstrap, "chronos-share-work", worker.ClientOption())
			if err != nil {
				return err
			}
			defer client.Close()
			signals := make(chan os.Signal, 2)
			signal.Notify(signals, syscall.SIGTERM, os.Interrupt)
			if !signal.Ignored(syscall.SIGHUP) { // as under nohup
				signal.Notify(signals, syscall.SIGHUP)
			}
			defer signal.Stop(signals)
			// Ctrl-C also ends a tee behind the worker, which still has a job to acknowledge. Ignored, the
			// signal would be so in the jobs too.
			pipes := make(chan os.Signal, 1)
			signal.Notify(pipes, syscall.SIGPIPE)
			defer signal.Stop(pipes)
			return s.workRefusal(args[0], args[1], worker.Run(cmd.Context(), worker.Options{
				Client: client, Clock: s.clock, Group: args[0], Topic: args[1], Command: args[2:],
				Count: count, Signals: signals, Out: cmd.OutOrStdout(), Err: cmd.ErrOrStderr(),
			}))
		},
	}
	cmd.Flags().SortFlags = false
	cmd.Flags().Var(flagvalue.Address(&s.bootstrap), "bootstrap", "the server's --kafka-addr")
	cmd.Flags().Int64Var(&count, "count", 0, "end after so many deliveries, whatever became of them")
	return cmd
}

// workRefusal says why a worker has ended.
func (s *shareCommand) workRefusal(group, topic string, err error) error {
	var known *kerr.Error
	switch {
	case errors.Is(err, worker.ErrCannotStart), errors.Is(err, worker.ErrNoReader):
		return err
	case errors.Is(err, kerr.UnknownTopicOrPartition), errors.Is(err, kerr.InvalidTopicException):
		return topicRefusal(topic, err, "")
	case errors.As(err, &known):
		return fmt.Errorf("group %s: %s (%s)", output.Visible(&group, nil),
			output.Graphic(known.Description), known.Message)
	default:
		return s.unreached(err)
	}
}
