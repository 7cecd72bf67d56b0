package queue

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

const shareResetHelp = `Reset the start offsets of a share group, in all partitions in which
it has one, or in the partitions of --topic. All records from the new offset on are
delivered as if for the first time, except the jobs that were cancelled or replaced before any group
had completed them. The delivery counts, pending retries and unwritten dead letters of these
partitions are discarded.

The group must have no members. An offset that is out of range is clamped to the start or end of the
partition. --dry-run shows the changes without applying them. With --topic, a group that does not
exist is created. HTTP workers cause a warning.`

func (s *shareCommand) newReset() *cobra.Command {
	var r command.ResetFlags
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use:   "reset GROUP",
		Short: "Reset the start offsets of a share group that has no members",
		Long:  shareResetHelp,
		Example: "  chronos share reset mailers --to-earliest --dry-run\n" +
			"  chronos share reset mailers --topic mails --to-datetime 2026-12-24T18:00:00Z\n" +
			"  chronos share reset mailers --topic mails --partition 3 --to-offset 1042",
		Args: oneNamedGroup,
		RunE: func(cmd *cobra.Command, args []string) error {
			body, err := resetBody(&r, cmd.Flags())
			if err != nil {
				return err
			}
			var a httpapi.ShareMoves
			err = s.Request(cmd.Context(), "POST", httpapi.SharePath(args[0])+"/reset", body, &a)
			if err != nil {
				return err
			}
			return r.Print(s.Printer(cmd), args[0], a)
		},
	})
	r.Register(cmd.Flags(), false)
	return cmd
}

// resetBody validates the flags and converts them to the body of the HTTP reset request.
func resetBody(r *command.ResetFlags, flags *pflag.FlagSet) (map[string]any, error) {
	q, err := r.Request()
	body := map[string]any{"dry_run": q.DryRun}
	if flags.Changed("topic") {
		body["topic"] = q.Topic
	}
	if flags.Changed("partition") {
		body["partition"] = q.Partition
	}
	switch {
	case q.Offset != nil && *q.Offset < 0: // In Kafka -1 means the end, but it would be the start.
		return nil, usage.Errorf("--to-offset is %d; want 0 or more, or --to-latest", *q.Offset)
	case q.Offset != nil:
		body["to_offset"] = q.Offset
	case q.Time == service.Earliest:
		body["to"] = "earliest"
	case q.Time == service.Latest:
		body["to"] = "latest"
	default:
		body["to_time"] = q.Time
	}
	return body, err
}
