package sharejob

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

// Parent is what the commands need from chronos share.
type Parent struct {
	*remote.Command
	// Request sends a request to the HTTP API, and retries while the server is unavailable.
	Request func(ctx context.Context, method, path string, body, into any) error
	// OneGroup checks that the arguments are one GROUP.
	OneGroup cobra.PositionalArgs
}

// Commands returns the subcommands.
func (s *Parent) Commands() []*cobra.Command {
	return []*cobra.Command{
		s.newList(), s.newShow(), s.newRetry(), s.newDrop(),
		s.newSwitch("pause", "Stop handing out the jobs of a share group",
			"paused: %s; its workers finish the jobs that they hold, and get no others"),
		s.newSwitch("resume", "Hand out the jobs of a paused share group again", "resumed: %s"),
	}
}

func (s *Parent) newSwitch(verb, short, done string) *cobra.Command {
	return s.NewHTTPCommand(&cobra.Command{
		Use: verb + " GROUP", Short: short, Example: "  chronos share " + verb + " mailers",
		Args: s.OneGroup,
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
