package command

import (
	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

const shareResetHelp = `Reset the start offsets of a share group, in all partitions in which
it has one, or in the partitions of --topic. All records from the new offset on are
delivered as if for the first time, including accepted ones. The delivery counts, pending retries
and unwritten dead letters of these partitions are discarded.

The group must have no members. An offset that is out of range is clamped to the start or end of the
partition. --dry-run shows the changes without applying them. With --topic, a group that does not
exist is created.`

func (s *shareCommand) newReset() *cobra.Command {
	var r groupReset
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use:   "reset GROUP",
		Short: "Reset the start offsets of a share group that has no members",
		Long:  shareResetHelp,
		Example: "  chronos share reset mailers --to-earliest --dry-run\n" +
			"  chronos share reset mailers --topic mails --to-datetime 2026-12-24T18:00:00Z\n" +
			"  chronos share reset mailers --topic mails --partition 3 --to-offset 1042",
		Args: cobra.MatchAll(oneGroup, namedGroups),
		RunE: func(cmd *cobra.Command, args []string) error {
			body, err := r.shareBody()
			if err != nil {
				return err
			}
			var a httpapi.ShareMoves
			err = s.request(cmd.Context(), "POST", httpapi.SharePath(args[0])+"/reset", body, &a)
			if err != nil {
				return err
			}
			moves := make([]groupMove, len(a.Moves))
			for i, m := range a.Moves {
				moves[i] = groupMove{args[0], m.Topic, m.Partition, m.From, m.To}
			}
			return printMoves(s.Printer(cmd), moves, r.dryRun)
		},
	})
	r.register(cmd.Flags(), false)
	return cmd
}

// shareBody validates the flags and converts them to the body of the HTTP reset request.
func (r *groupReset) shareBody() (map[string]any, error) {
	if err := r.check(); err != nil {
		return nil, err
	}
	body := map[string]any{"dry_run": r.dryRun}
	if r.flags.Changed("topic") {
		body["topic"] = r.topic
	}
	if r.flags.Changed("partition") {
		body["partition"] = r.partition
	}
	switch r.targets()[0] {
	case "to-earliest":
		body["to"] = "earliest"
	case "to-latest":
		body["to"] = "latest"
	case "to-offset":
		if r.offset < 0 { // In Kafka -1 means the end, but it would be clamped to the start here.
			return nil, usage.Errorf("--to-offset is %d; want 0 or more, or --to-latest", r.offset)
		}
		body["to_offset"] = r.offset
	default:
		ms, err := httpapi.ParseTimestamp(r.datetime)
		if err != nil {
			return nil, usage.Errorf("--to-datetime: %v", err)
		}
		body["to_time"] = ms
	}
	return body, nil
}
