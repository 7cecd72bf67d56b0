package command

import (
	"github.com/spf13/cobra"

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
	cmd.AddCommand(s.newConfig(), s.newWork())
	return cmd
}
