package remote

import (
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/defaults"
	"github.com/chronosdb/chronosdb/cmd/chronos/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Command is what all commands share that ask a server. One of them runs, once.
type Command struct {
	clock    clock.Clock // to say how far away a time is
	httpAddr string
	Output   output.Format
}

// New returns a Command with the defaults of its flags.
func New(c clock.Clock) Command {
	return Command{clock: c, httpAddr: defaults.HTTPAddr, Output: "text"}
}

// NewCommand builds one of the commands, which ends at a signal.
func (c *Command) NewCommand(cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGTERM, os.Interrupt)
		defer stop()
		cmd.SetContext(ctx)
		return run(cmd, args)
	}
	cmd.Flags().SortFlags = false
	cmd.Flags().VarP(&c.Output, "output", "o", "format of the output")
	return cmd
}

// NewHTTPCommand builds one of the commands that ask the HTTP API.
func (c *Command) NewHTTPCommand(cmd *cobra.Command) *cobra.Command {
	c.NewCommand(cmd).Flags().Var(flagvalue.Address(&c.httpAddr), "http", "the server's --http-addr")
	return cmd
}

// Printer prints what the command has to say, in the format that -o names.
func (c *Command) Printer(cmd *cobra.Command) *output.Printer {
	return &output.Printer{
		Out: cmd.OutOrStdout(), JSON: c.Output == "json", Now: clock.ToMs(c.clock.Now()),
	}
}
