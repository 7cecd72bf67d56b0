package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/resetplan"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

const resetHelp = `Reset the committed offsets of a group, in all partitions for which it has
committed offsets, or in the partitions of --topic.

The group must have no members, because they would overwrite the new offsets with their own
positions. An offset that is out of range is clamped to the start or end of the partition. --dry-run
shows the changes without applying them. With --topic, a group that does not exist is created.`

// resetTargets are the flags that select the new offset. Exactly one must be given.
var resetTargets = []string{
	"to-earliest", "to-latest", "to-offset", "to-datetime", "shift-by",
}

// groupReset holds the flags of chronos group reset and chronos share reset.
type groupReset struct {
	topic     string
	partition int32
	dryRun    bool

	offset, shift int64
	datetime      string
	flags         *pflag.FlagSet
}

// groupMove is one partition's old and new offset.
type groupMove struct {
	Group     string `json:"group"`
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	// From is nil if the partition has no committed offset.
	From *int64 `json:"from"`
	To   int64  `json:"to"`
}

func (g *groupCommand) newReset() *cobra.Command {
	var r groupReset
	cmd := g.newAdminCommand(&cobra.Command{
		Use:   "reset GROUP",
		Short: "Change the committed offsets of a group without members",
		Long:  resetHelp,
		Example: "  chronos group reset billing --to-earliest --dry-run\n" +
			"  chronos group reset billing --topic orders --to-datetime 2026-12-24T18:00:00Z\n" +
			"  chronos group reset billing --topic orders --partition 3 --shift-by -100",
		Args: oneGroup,
	}, func(ctx context.Context, admin kafkaClient, p *output.Printer, args []string) error {
		if err := r.check(); err != nil {
			return err
		}
		if r.flags.Changed("topic") && r.topic == "" {
			return usage.Errorf("--topic is empty; name a topic, or leave the flag out to reset all topics")
		}
		moves, err := r.plan(ctx, admin, args[0])
		if err != nil {
			return err
		}
		if !r.dryRun {
			if err := commitMoves(ctx, admin, args[0], moves); err != nil {
				return err
			}
		}
		return printMoves(p, moves, r.dryRun)
	})
	r.register(cmd.Flags(), true)
	return cmd
}

func (r *groupReset) register(flags *pflag.FlagSet, canShift bool) {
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
func (r *groupReset) targets() []string {
	return slices.DeleteFunc(slices.Clone(resetTargets), func(name string) bool {
		return !r.flags.Changed(name) || r.flags.Lookup(name).Value.String() == "false"
	})
}

// check validates the flags.
func (r *groupReset) check() error {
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

// plan computes the offset changes without applying them. It fails if the group has members.
func (r *groupReset) plan(
	ctx context.Context, admin kafkaClient, group string,
) ([]groupMove, error) {
	members, err := admin.groupMembers(ctx, group)
	if instead := admin.shareGroupHint(ctx, group, err, "reset"); instead != nil {
		return nil, instead
	}
	switch {
	case errors.Is(err, kerr.GroupIDNotFound) && r.topic != "":
	case err != nil:
		return nil, groupError(group, err)
	case members > 0:
		return nil, groupError(group, kerr.NonEmptyGroup)
	}
	committed, err := admin.FetchOffsets(ctx, group)
	if err != nil {
		return nil, err
	}
	topics := []string{r.topic}
	if r.topic == "" {
		topics = committed.Offsets().TopicsSet().Topics()
	}
	if len(topics) == 0 {
		return nil, commandErrorf(
			"group %s has no committed offsets; use --topic to choose the topic to reset",
			output.Visible(&group, nil))
	}
	ends, err := r.list(ctx, admin, topics)
	if err != nil {
		return nil, err
	}
	return r.moves(group, committed, ends)
}

// resetOffsets holds the start, end and target offsets of the partitions. The target is nil for
// --to-offset and --shift-by.
type resetOffsets struct{ start, end, target kadm.ListedOffsets }

func (r *groupReset) list(
	ctx context.Context, admin kafkaClient, topics []string,
) (l resetOffsets, err error) {
	if l.start, err = admin.ListStartOffsets(ctx, topics...); err != nil {
		return l, err
	}
	if l.end, err = admin.ListEndOffsets(ctx, topics...); err != nil {
		return l, err
	}
	switch r.targets()[0] {
	case "to-earliest":
		l.target = l.start
	case "to-latest":
		l.target = l.end
	case "to-datetime":
		ms, err := httpapi.ParseTimestamp(r.datetime)
		if err != nil {
			return l, usage.Errorf("--to-datetime: %v", err)
		}
		if l.target, err = admin.ListOffsetsAfterMilli(ctx, int64(ms), topics...); err != nil {
			return l, err
		}
	}
	return l, nil
}

// moves computes the new offset of each selected partition, clamped to its start and end offsets.
func (r *groupReset) moves(
	group string, committed kadm.OffsetResponses, l resetOffsets,
) ([]groupMove, error) {
	var to resetplan.Target
	switch r.targets()[0] {
	case "to-offset":
		to.Offset = &r.offset
	case "shift-by":
		to.Shift = &r.shift
	}
	var all []groupMove
	for _, end := range l.end.Offsets().Sorted() {
		from, hasFrom := committed.Lookup(end.Topic, end.Partition)
		if r.topic == "" && !hasFrom || r.partition != remote.PartitionAny &&
			r.partition != end.Partition {
			continue
		}
		start, _ := l.start.Lookup(end.Topic, end.Partition)
		target, _ := l.target.Lookup(end.Topic, end.Partition)
		listed, _ := l.end.Lookup(end.Topic, end.Partition)
		switch err := cmp.Or(listed.Err, start.Err, target.Err); {
		case errors.Is(err, kerr.UnknownTopicOrPartition):
			return nil, commandErrorf("there is no topic %s", end.Topic)
		case err != nil:
			return nil, fmt.Errorf("%s-%d: %w", end.Topic, end.Partition, err)
		}
		m := groupMove{Group: group, Topic: end.Topic, Partition: end.Partition}
		if hasFrom && from.At >= 0 {
			m.From = &from.At
		}
		if to.Shift != nil && m.From == nil {
			return nil, commandErrorf(
				"group %s has no committed offset to shift in %s-%d; use one of the --to flags",
				output.Visible(&group, nil), end.Topic, end.Partition)
		}
		m.To = to.In(resetplan.Partition{
			Start: start.Offset, End: end.At, Listed: target.Offset, Committed: from.At,
		})
		all = append(all, m)
	}
	if len(all) == 0 {
		return nil, commandErrorf("there is no partition %d of %s", r.partition, r.topic)
	}
	return all, nil
}

func commitMoves(
	ctx context.Context, admin kafkaClient, group string, moves []groupMove,
) error {
	var offsets kadm.Offsets
	for _, m := range moves {
		offsets.AddOffset(m.Topic, m.Partition, m.To, -1)
	}
	return groupError(group, admin.CommitAllOffsets(ctx, group, offsets))
}

// printMoves prints the offset changes that were applied or, in a dry run, planned.
func printMoves(p *output.Printer, all []groupMove, dryRun bool) error {
	rows := [][]string{{"TOPIC", "PARTITION", "FROM", "TO"}}
	for _, m := range all {
		if p.JSON {
			if err := p.Object(m); err != nil {
				return err
			}
			continue
		}
		rows = append(rows, []string{
			m.Topic, strconv.Itoa(int(m.Partition)), offsetCell(m.From), strconv.FormatInt(m.To, 10),
		})
	}
	if p.JSON {
		return nil
	}
	if err := p.Table(rows); err != nil || !dryRun {
		return err
	}
	return p.Result(nil, commonflag.NothingChanged)
}
