package schedule

import (
	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// operation describes a command that changes pending records: cancel, move or now. It applies to a
// single record or to a selection.
type operation struct {
	use, short, long, example string

	method, path string // the HTTP method and path suffix for a single record
	bulkPath     string // the HTTP path for a selection
	done         string // the verb in the result line, such as "moved"
	doing        string // the verb in a preview, such as "move"
	question     string // follows the preview in a confirmation
	// body builds the request body from the flags that register adds. Both are nil if the operation
	// has no parameters.
	body     func() (map[string]any, error)
	register func(*cobra.Command)
}

// request is one run of an operation, on the record that args names, or else on the selected ones.
type request struct {
	*scheduleCommand
	cmd            *cobra.Command
	o              operation
	args           []string
	selected, body map[string]any
}

func (s *scheduleCommand) newCancel() *cobra.Command {
	return s.newOperation(operation{
		use: "cancel", short: "Cancel pending records, so that they are never delivered",
		example: "  chronos schedule cancel orders 0 3.1042.0\n" +
			"  chronos schedule cancel --topic orders --id reminder-7\n" +
			"  chronos schedule cancel --topic orders --id-prefix reminder- --dry-run\n" +
			"  chronos schedule cancel --topic orders --due-from 2030-12-24T00:00:00Z --yes",
		method: "DELETE", bulkPath: "/v1/schedules/cancel", done: "cancelled",
		doing: "cancel", question: "Cancel all of these?",
	})
}

func (s *scheduleCommand) newNow() *cobra.Command {
	return s.newOperation(operation{
		use: "now", short: "Deliver pending records now", long: nowHelp,
		example: "  chronos schedule now orders 0 3.1042.0",
		method:  "POST", path: "/now", bulkPath: "/v1/schedules/move", done: "rescheduled for now",
		doing: "deliver now", question: "Deliver these records now?",
	})
}

const moveHelp = `Change the due time of pending records.

A record that would expire by then keeps its time, and the command exits with code 1. It also does
if the record with an --id or a position is no longer pending. To postpone a job that is already in
a queue, add it again with the same ID.`

func (s *scheduleCommand) newMove() *cobra.Command {
	var in, at string
	return s.newOperation(operation{
		use: "move", short: "Change the due time of pending records", long: moveHelp,
		example: "  chronos schedule move orders 0 3.1042.0 --in 10m\n" +
			"  chronos schedule move --topic orders --key customer-7 --at 2030-12-24T18:00:00+01:00 --yes",
		method: "POST", path: "/move", bulkPath: "/v1/schedules/move", done: "moved",
		doing: "move", question: "Move these records?",
		register: func(cmd *cobra.Command) {
			cmd.Flags().StringVar(&in, "in", "", "new delay from now: 90s, 1h30m or PT15M")
			cmd.Flags().StringVar(&at, "at", "", "new due time: RFC 3339 or Unix milliseconds")
			commonflag.DueAsAt(cmd.Flags())
		},
		body: func() (map[string]any, error) {
			switch {
			case (in == "") == (at == ""):
				return nil, usage.Errorf("move requires exactly one of --in and --at")
			case in != "":
				return map[string]any{"in": in}, nil
			default:
				return map[string]any{"due": at}, nil
			}
		},
	})
}

func (s *scheduleCommand) newOperation(o operation) *cobra.Command {
	var sel selection
	yes, dryRun := false, false
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use:     o.use + " (TOPIC PARTITION POSITION | --topic TOPIC ...)",
		Short:   o.short,
		Long:    o.long,
		Example: o.example,
		RunE: func(cmd *cobra.Command, args []string) error {
			var body map[string]any
			if o.body != nil {
				var err error
				if body, err = o.body(); err != nil {
					return err
				}
			}
			selected := sel.params()
			r := &request{s, cmd, o, args, selected, body}
			if len(selected) == 0 {
				if err := oneRecord(cmd, args); err != nil {
					return usage.Errorf("%v; or select records with --topic", err)
				}
				if dryRun {
					return r.dryRun()
				}
				return s.applyOne(cmd, o, [3]string(args), body)
			}
			switch {
			case len(args) > 0:
				return usage.Errorf("give either TOPIC PARTITION POSITION or selection flags, not both")
			case sel.topic == "":
				return usage.Errorf("a selection requires --topic")
			case dryRun:
				return r.dryRun()
			case sel.id == "" && !yes:
				return r.confirm(&sel)
			}
			return r.applyBulk(&sel, shown{})
		},
	})
	if o.register != nil {
		o.register(cmd)
	}
	sel.register(cmd.Flags())
	commonflag.DryRun(cmd.Flags(), &dryRun)
	cmd.Flags().BoolVarP(&yes, "yes", "y", false,
		"change a selection without asking for confirmation")
	return cmd
}

// applyOne applies an operation to a single record. The parameter name holds its topic, partition
// and position.
func (s *scheduleCommand) applyOne(
	cmd *cobra.Command, o operation, name [3]string, body map[string]any,
) error {
	var resp httpapi.CommandResponse
	var sent any
	if body != nil {
		sent = body
	}
	err := s.PacedClient().Call(cmd.Context(), o.method, schedulePath(name, o.path), sent, &resp)
	if err != nil {
		return err
	}
	p := s.Printer(cmd)
	p.Warn(resp.Warnings...)
	switch {
	case !resp.Done:
		return p.Result(resp, "nothing was done: %s", resp.Reason)
	case resp.DueMs != 0:
		return p.Result(resp, "%s: due %s", o.done, output.Timestamp(resp.DueMs))
	default:
		return p.Result(resp, "%s", o.done)
	}
}

func (s *scheduleCommand) newPause() *cobra.Command {
	return s.newTopicOperation("pause", "Pause a topic or one recurring record until it is resumed",
		pauseHelp, "deliveries of %s are paused; due records wait until you resume")
}

func (s *scheduleCommand) newResume() *cobra.Command {
	return s.newTopicOperation("resume", "Resume a paused topic or recurring record",
		resumeHelp, "deliveries of %s are resumed; overdue records are delivered now")
}

func (s *scheduleCommand) newTopicOperation(verb, short, long, done string) *cobra.Command {
	id := ""
	cmd := s.NewHTTPCommand(&cobra.Command{
		Use:   verb + " TOPIC [--id ID]",
		Short: short,
		Long:  long,
		Example: "  chronos schedule " + verb + " orders\n" +
			"  chronos schedule " + verb + " --topic reports --id monthly",
		Args: usage.ExactlyOne("TOPIC"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.Flags().Changed("id") { // An empty ID must not affect the whole topic.
				return s.pauseRecord(cmd, verb, args[0], id)
			}
			var resp httpapi.TopicResponse
			err := s.Client().Call(cmd.Context(), "POST", topicPath(args[0], verb), nil, &resp)
			if err != nil {
				return err
			}
			return s.Printer(cmd).Result(resp, done, resp.Topic)
		},
	})
	cmd.Flags().StringVar(&id, "id", "", verb+" only the recurring record with this schedule ID")
	return commonflag.TopicArgument(cmd, 0)
}
