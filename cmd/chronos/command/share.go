package command

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const shareHelp = `See and steer share groups: work queues, whose members take records one by one
and acknowledge each.

config and work go through Kafka (--bootstrap). All others ask the server's HTTP API (--http), which
takes orders from its own machine only, unless it was started with --http-allow-remote-writes. Any
broker of a cluster answers for all. chronos group delete deletes a share group, too.

Exit codes: 0 when it is done, 1 when the server refuses or cannot be reached, 2 when the command
line is wrong.`

// unavailableMax is how long a server is asked that answers 503: longer than leaders take to
// change. unavailablePause is the time between two tries.
const unavailableMax, unavailablePause = 30 * time.Second, 250 * time.Millisecond

var errInterrupted = errors.New("interrupted")

// shareCommand are the commands about share groups.
type shareCommand struct{ kafkaCommand }

// NewShare builds the commands that see and steer share groups, and the one that works in one.
func NewShare(c clock.Clock) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "share",
		Short: "See and steer share groups: list, describe, config, reset, redrive, work",
		Long:  shareHelp,
		Args:  cobra.ArbitraryArgs, // an unknown command is answered below, in one line
		RunE:  usage.HelpOrNearest,
	}
	s := &shareCommand{newKafkaCommand(c)}
	cmd.AddCommand(s.newList(), s.newDescribe(), s.newConfig(), s.newReset(), s.newRedrive(),
		s.newWork())
	return cmd
}

// namedGroups refuses the id that a variable of the shell has when it is not set.
func namedGroups(_ *cobra.Command, args []string) error {
	if slices.Contains(args, "") {
		return usage.Errorf("GROUP is empty; chronos share list shows those that are there")
	}
	return nil
}

// ask sends a request to the HTTP API, patiently. All of them may be repeated.
func (s *shareCommand) ask(ctx context.Context, method, path string, body, into any) error {
	return s.patiently(ctx, func() error { return s.Client().Ask(ctx, method, path, body, into) })
}

// patiently tries again, for a bounded time, while the server says that it cannot now.
func (s *shareCommand) patiently(ctx context.Context, try func() error) error {
	for end := s.clock.Elapsed() + unavailableMax; ; {
		var problem *httpapi.Problem
		err := try()
		if !errors.As(err, &problem) {
			if err != nil && ctx.Err() != nil {
				return errInterrupted
			}
			return err
		}
		if problem.Status != http.StatusServiceUnavailable || s.clock.Elapsed() >= end {
			problem.Detail = output.Graphic(problem.Detail) // It may have the id of a group.
			return problem
		}
		if err := s.pause(ctx, unavailablePause); err != nil {
			return err
		}
	}
}

// pause waits, unless a signal has come or comes.
func (s *shareCommand) pause(ctx context.Context, d time.Duration) error {
	if d > 0 {
		timer := s.clock.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C():
		case <-ctx.Done():
		}
	}
	if ctx.Err() != nil {
		return errInterrupted
	}
	return nil
}
