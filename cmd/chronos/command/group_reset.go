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

	"github.com/chronosdb/chronosdb/cmd/chronos/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

const resetHelp = `Change where a group goes on: in all partitions that it has committed offsets
for, or in those of --topic.

The group must have no members: they would go on from where they are, and commit that. An offset
that is not there becomes the nearest one that is. --dry-run shows what would change, and changes
nothing. A group that does not exist is made, if --topic says for what.`

// resetTargets are the flags of reset that say where to, of which one is given.
var resetTargets = []string{
	"to-earliest", "to-latest", "to-offset", "to-datetime", "shift-by",
}

// groupReset is what the flags of the command say.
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
	// From is nil where nothing was committed.
	From *int64 `json:"from"`
	To   int64  `json:"to"`
}

func (g *groupCommand) newReset() *cobra.Command {
	var r groupReset
	cmd := g.newAsking(&cobra.Command{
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
	flags.Bool("to-earliest", false, "to the first record that still exists")
	flags.Bool("to-latest", false, "to the end: only what is still to come")
	flags.Int64Var(&r.offset, "to-offset", 0, "to this offset")
	flags.StringVar(&r.datetime, "to-datetime", "",
		"to the first record of that time or later: RFC 3339 or Unix milliseconds")
	if canShift {
		flags.Int64Var(&r.shift, "shift-by", 0, "by so many records, back if it is negative")
	}
	flags.StringVar(&r.topic, "topic", "", "in this topic")
	flags.Int32Var(&r.partition, "partition", remote.PartitionAny, "in this partition of the topic")
	flags.Lookup("partition").DefValue = "0" // which --help takes for none
	flags.BoolVar(&r.dryRun, "dry-run", false, "show what would change, and change nothing")
}

// targets returns those of resetTargets that are given.
func (r *groupReset) targets() []string {
	return slices.DeleteFunc(slices.Clone(resetTargets), func(name string) bool {
		return !r.flags.Changed(name) || r.flags.Lookup(name).Value.String() == "false"
	})
}

// check judges the flags.
func (r *groupReset) check() error {
	switch given := r.targets(); {
	case len(given) == 0 && r.flags.Lookup("shift-by") == nil:
		return usage.Errorf("say where to: --to-earliest, --to-latest, --to-offset or --to-datetime")
	case len(given) == 0:
		return usage.Errorf("say where to: --to-earliest, --to-latest, --to-offset, --to-datetime or " +
			"--shift-by")
	case len(given) > 1:
		return usage.Errorf("--%s and --%s are both given; want one of them", given[0], given[1])
	case r.flags.Changed("partition") && r.topic == "":
		return usage.Errorf("a partition is of a topic; give both")
	case r.flags.Changed("partition") && r.partition < 0:
		return usage.Errorf("--partition is %d; partitions count from 0", r.partition)
	default:
		return nil
	}
}

// plan says what changes. It refuses a group with members.
func (r *groupReset) plan(
	ctx context.Context, admin kafkaClient, group string,
) ([]groupMove, error) {
	members, err := admin.groupMembers(ctx, group)
	if instead := admin.ifShareGroup(ctx, group, err, "reset"); instead != nil {
		return nil, instead
	}
	switch {
	case errors.Is(err, kerr.GroupIDNotFound) && r.topic != "":
	case err != nil:
		return nil, groupRefusal(group, err)
	case members > 0:
		return nil, groupRefusal(group, kerr.NonEmptyGroup)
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
		return nil, foundErrorf("group %s has committed nothing; say with --topic what to reset",
			output.Visible(&group, nil))
	}
	ends, err := r.list(ctx, admin, topics)
	if err != nil {
		return nil, err
	}
	return r.moves(group, committed, ends)
}

// listedEnds is what a reset has to know of the partitions.
type listedEnds struct{ start, end, target kadm.ListedOffsets }

func (r *groupReset) list(
	ctx context.Context, admin kafkaClient, topics []string,
) (l listedEnds, err error) {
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
		ms, err := httpapi.ParseMoment(r.datetime)
		if err != nil {
			return l, usage.Errorf("--to-datetime: %v", err)
		}
		if l.target, err = admin.ListOffsetsAfterMilli(ctx, int64(ms), topics...); err != nil {
			return l, err
		}
	}
	return l, nil
}

// moves decides for each partition.
func (r *groupReset) moves(
	group string, committed kadm.OffsetResponses, l listedEnds,
) ([]groupMove, error) {
	var all []groupMove
	for _, end := range l.end.Offsets().Sorted() {
		from, hasFrom := committed.Lookup(end.Topic, end.Partition)
		if r.topic == "" && !hasFrom || r.partition != remote.PartitionAny &&
			r.partition != end.Partition {
			continue
		}
		start, _ := l.start.Lookup(end.Topic, end.Partition)
		target, hasTarget := l.target.Lookup(end.Topic, end.Partition)
		listed, _ := l.end.Lookup(end.Topic, end.Partition)
		switch err := cmp.Or(listed.Err, start.Err, target.Err); {
		case errors.Is(err, kerr.UnknownTopicOrPartition):
			return nil, foundErrorf("there is no topic %s", end.Topic)
		case err != nil:
			return nil, fmt.Errorf("%s-%d: %w", end.Topic, end.Partition, err)
		}
		m := groupMove{Group: group, Topic: end.Topic, Partition: end.Partition, To: r.offset}
		if hasFrom && from.At >= 0 {
			m.From = &from.At
		}
		switch {
		case hasTarget:
			m.To = target.Offset
		case r.flags.Changed("shift-by") && m.From == nil:
			return nil, foundErrorf("group %s has no offset to shift in %s-%d; say where to",
				output.Visible(&group, nil), end.Topic, end.Partition)
		case r.flags.Changed("shift-by"):
			m.To = *m.From + r.shift
		}
		m.To = max(start.Offset, min(m.To, end.At))
		all = append(all, m)
	}
	if len(all) == 0 {
		return nil, foundErrorf("there is no partition %d of %s", r.partition, r.topic)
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
	return groupRefusal(group, admin.CommitAllOffsets(ctx, group, offsets))
}

// printMoves prints what has changed, or would.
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
	return p.Sentence(nil, "nothing was changed: --dry-run")
}
