package queue

import (
	"slices"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

const shareHelp = `Manage share groups. A share group is a work queue whose members acquire and
acknowledge records individually. chronos queue has most of these commands, and needs only one name.

config, work and push use the Kafka protocol (--bootstrap). The other commands use the server's HTTP
API (--http), which accepts changes only from the server's own machine, unless the server was
started with --http-allow-remote-writes. In a cluster, any broker can serve the requests. To delete
a share group, use chronos group delete.

Exit codes: 0 on success, 1 if the server rejects the request or is unreachable, 2 if the command
line is invalid.`

// shareCommand holds the state that the subcommands of chronos share have in common.
type shareCommand struct {
	command.Kafka
	// isTopicUnread is set if a redrive takes --topic from a NAME that the group does not read.
	isTopicUnread bool
}

// NewShare returns the chronos share command.
func NewShare(c clock.Clock) *cobra.Command {
	cmd := usage.Parent("share",
		"Manage share groups: list, describe, config, jobs, redrive, work, push and more", shareHelp)
	s := &shareCommand{Kafka: command.NewKafka(c)}
	cmd.AddCommand(s.newList(), s.newDescribe(), s.newConfig(), s.newReset())
	cmd.AddCommand(s.jobCommands()...)
	cmd.AddCommand(s.newRedrive(), s.newWork(), s.newPush())
	return cmd
}

var oneNamedGroup = cobra.MatchAll(usage.ExactlyOne("GROUP"), namedGroups)

// namedGroups rejects an empty group ID, which usually comes from an unset shell variable.
func namedGroups(_ *cobra.Command, args []string) error {
	if slices.Contains(args, "") {
		return usage.Errorf("GROUP is empty; run chronos share list to see the groups")
	}
	return nil
}

// jobCommands returns the subcommands that inspect and control jobs.
func (s *shareCommand) jobCommands() []*cobra.Command {
	return []*cobra.Command{
		s.newJobs(), s.newShow(), s.newRetry(), s.newDrop(),
		s.newSwitch("pause", "Stop handing out the jobs of a share group",
			"paused: %s; its workers finish the jobs that they hold, and get no others"),
		s.newSwitch("resume", "Hand out the jobs of a paused share group again", "resumed: %s"),
	}
}

func (s *shareCommand) newSwitch(verb, short, done string) *cobra.Command {
	return s.NewHTTPCommand(&cobra.Command{
		Use: verb + " GROUP", Short: short, Example: "  chronos share " + verb + " mailers",
		Args: oneNamedGroup,
		RunE: func(cmd *cobra.Command, args []string) error {
			var a httpapi.ShareSettings
			err := s.Request(cmd.Context(), "POST", httpapi.SharePath(args[0])+"/"+verb, nil, &a)
			if err != nil {
				return err
			}
			return s.Printer(cmd).Result(a, done, output.Visible(&args[0], nil))
		},
	})
}
