package remote

import (
	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/defaults"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/profile"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/signals"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Command holds the state shared by commands that talk to a server. Subcommands can share one
// value, because a process runs only one command.
type Command struct {
	clock     clock.Clock // used to print relative times
	addresses *addresses
	Output    output.Format
}

// New returns a Command with the defaults of its flags.
func New(c clock.Clock) Command {
	return Command{clock: c, addresses: newAddresses(), Output: "text"}
}

// NewCommand adds the --output flag to cmd, and makes SIGTERM and SIGINT cancel its context. It
// returns cmd.
func (c *Command) NewCommand(cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		ctx, stop := signals.Context(cmd.Context())
		defer stop()
		cmd.SetContext(ctx)
		c.addresses.notices = cmd.ErrOrStderr()
		return run(cmd, args)
	}
	cmd.Flags().SortFlags = false
	cmd.Flags().VarP(&c.Output, "output", "o", "format of the output")
	return cmd
}

// NewHTTPCommand is like NewCommand, and also adds --bootstrap, --profile and --http. They take
// effect with the first request of Client, so a command that sends none needs no server.
func (c *Command) NewHTTPCommand(cmd *cobra.Command) *cobra.Command {
	c.addresses.register(c.NewCommand(cmd), "Kafka addresses of brokers to ask for the HTTP address "+
		"(default: "+profile.BootstrapEnv+" or the profile)")
	return c.AddHTTPFlag(cmd)
}

// AddHTTPFlag adds --http to a command that has the flags of AddBootstrapFlags. It returns cmd.
func (c *Command) AddHTTPFlag(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().Var(flagvalue.HTTPAddress(&c.addresses.http), "http",
		"address of the HTTP API; not needed if bootstrap brokers are set (default "+
			defaults.HTTPAddr+")")
	return cmd
}

// Printer returns a printer for the standard output of cmd, in the format that -o selects.
func (c *Command) Printer(cmd *cobra.Command) *output.Printer {
	return &output.Printer{
		Out: cmd.OutOrStdout(), Notices: cmd.ErrOrStderr(), JSON: c.Output == "json",
		Now: clock.ToMs(c.clock.Now()),
	}
}
