package command

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/group"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

const resetHelp = `Reset the committed offsets of a group, in all partitions for which it has
committed offsets, or in the partitions of --topic.

The group must have no members, because they would overwrite the new offsets with their own
positions. An offset that is out of range is clamped to the start or end of the partition. --dry-run
shows the changes without applying them, also while the group has members. With --topic, a group
that does not exist is created.`

// resetTargets are the flags that select the new offset. Exactly one must be given.
var resetTargets = []string{
	"to-earliest", "to-latest", "to-offset", "to-datetime", "shift-by",
}

// ResetFlags holds the flags of chronos group reset and chronos share reset.
type ResetFlags struct {
	topic     string
	partition int32
	dryRun    bool

	offset, shift int64
	datetime      string
	flags         *pflag.FlagSet
}

// groupMove is the JSON output of a reset for one partition.
type groupMove struct {
	Group string `json:"group"`
	group.Move
}

func (g *groupCommand) newReset() *cobra.Command {
	var r ResetFlags
	cmd := g.NewAdminCommand(&cobra.Command{
		Use:   "reset GROUP",
		Short: "Change the committed offsets of a group without members",
		Long:  resetHelp,
		Example: "  chronos group reset billing --to-earliest --dry-run\n" +
			"  chronos group reset billing --topic orders --to-datetime 2026-12-24T18:00:00Z\n" +
			"  chronos group reset billing --topic orders --partition 3 --shift-by -100",
		Args: usage.ExactlyOne("GROUP"),
	}, func(ctx context.Context, admin Admin, p *output.Printer, args []string) error {
		request, err := r.Request()
		if err != nil {
			return err
		}
		if r.flags.Changed("topic") && r.topic == "" {
			return usage.Errorf("--topic is empty; name a topic, or leave the flag out to reset all topics")
		}
		moves, err := request.Run(ctx, admin.Cluster(), args[0])
		if err != nil {
			return consumerGroupError(args[0], err, "share reset")
		}
		return r.Print(p, args[0], moves)
	})
	r.Register(cmd.Flags(), true)
	return cmd
}

// Register adds the flags to a command.
func (r *ResetFlags) Register(flags *pflag.FlagSet, canShift bool) {
	r.flags = flags
	flags.Bool("to-earliest", false, "reset to the earliest retained record")
	flags.Bool("to-latest", false, "reset to the end offset, so that only new records are read")
	flags.Int64Var(&r.offset, "to-offset", 0, "reset to this offset")
	flags.StringVar(&r.datetime, "to-datetime", "",
		"reset to the first record at or after this time: RFC 3339 or Unix milliseconds")
	if canShift {
		flags.Int64Var(&r.shift, "shift-by", 0,
			"shift the offset by this many records; negative moves back")
	}
	flags.StringVarP(&r.topic, "topic", "t", "", "reset only this topic")
	flags.Int32VarP(&r.partition, "partition", "p", remote.PartitionAny,
		"reset only this partition of --topic")
	flags.Lookup("partition").DefValue = "0" // --help omits a zero default.
	commonflag.DryRun(flags, &r.dryRun)
	commonflag.AcceptYes(flags)
}

// targets returns the flags of resetTargets that are set.
func (r *ResetFlags) targets() []string {
	return slices.DeleteFunc(slices.Clone(resetTargets), func(name string) bool {
		return !r.flags.Changed(name) || r.flags.Lookup(name).Value.String() == "false"
	})
}

// check validates the flags.
func (r *ResetFlags) check() error {
	switch given := r.targets(); {
	case len(given) == 0 && r.flags.Lookup("shift-by") == nil:
		return usage.Errorf(
			"a target is required: --to-earliest, --to-latest, --to-offset or --to-datetime")
	case len(given) == 0:
		return usage.Errorf(
			"a target is required: --to-earliest, --to-latest, --to-offset, --to-datetime or --shift-by")
	case len(given) > 1:
		return usage.Errorf("--%s and --%s cannot be used together", given[0], given[1])
	case r.flags.Changed("partition") && r.topic == "":
		return usage.Errorf("--partition requires --topic")
	case r.flags.Changed("partition") && r.partition < 0:
		return usage.Errorf("--partition is %d; partitions are numbered from 0", r.partition)
	default:
		return nil
	}
}

// Request validates the flags, and converts them.
func (r *ResetFlags) Request() (group.Reset, error) {
	q := group.Reset{Topic: r.topic, Partition: r.partition, Time: service.Latest, DryRun: r.dryRun}
	if err := r.check(); err != nil {
		return q, err
	}
	switch r.targets()[0] {
	case "to-earliest":
		q.Time = service.Earliest
	case "to-offset":
		q.Offset = &r.offset
	case "shift-by":
		q.Shift = &r.shift
	case "to-datetime":
		ms, err := httpapi.ParseTimestamp(r.datetime)
		if err != nil {
			return q, usage.Errorf("--to-datetime: %v", err)
		}
		q.Time = int64(ms)
	}
	return q, nil
}

// Print prints the offset changes that were applied or, in a dry run, planned.
func (r *ResetFlags) Print(p *output.Printer, id string, done group.Moves) error {
	p.Warn(done.Warnings...)
	var all []groupMove
	for _, m := range done.Moves {
		all = append(all, groupMove{id, m})
	}
	head := []string{"TOPIC", "PARTITION", "FROM", "TO"}
	err := output.Rows(p, all, head, func(m groupMove) []string {
		return []string{m.Topic, fmt.Sprint(m.Partition), output.OffsetCell(m.From), fmt.Sprint(m.To)}
	})
	if err != nil || !r.dryRun {
		return err
	}
	return commonflag.EndDryRun(p)
}
