package command

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/clock"
)

// confirmTopicDeletion calls apply, and asks first if work that is still to be done may be lost.
func (c Admin) confirmTopicDeletion(cmd *cobra.Command, names []string, apply func() error) error {
	// A topic that is broken can still be deleted, so no error ends the command.
	survey := func() (all []topicToDelete, losses service.Losses, gaps error, isUnknown bool) {
		ctx, cancel := context.WithTimeout(cmd.Context(), Timeout) // The user takes time in between.
		defer cancel()
		all, rejected, err := c.topicsToDelete(ctx, names)
		for i := range all {
			all[i].addTo(&losses)
		}
		if err != nil {
			losses.AddUnknownQueues()
		}
		return all, losses, errors.Join(append(rejected, err)...), err != nil
	}
	return commonflag.Change[service.Losses]{
		Preview: func(p *output.Printer) (service.Losses, string, error) {
			all, losses, gaps, isUnknown := survey()
			stake, isAtStake := stakeOf(all)
			if !isAtStake && !isUnknown {
				return losses, "", nil
			}
			err := printTopicsToDelete(p, all)
			if gaps != nil {
				p.Warn("the preview is incomplete: " + usage.OneLine(gaps))
			}
			return losses, "Delete " + output.CountOf(int64(len(names)), "topic") + stake + "?", err
		},
		Apply: func(shown service.Losses) error {
			_, losses, _, _ := survey()
			if err := service.Unshown(losses, shown); err != nil {
				return err
			}
			return apply()
		},
	}.Ask(cmd)
}

// stakeOf reports whether the topics may have pending records or jobs. text names the jobs.
func stakeOf(all []topicToDelete) (text string, isAtStake bool) {
	for i := range all {
		t := &all[i]
		isAtStake = isAtStake || t.IsPartial || t.Pending == nil || *t.Pending > 0
		for _, q := range t.Queues {
			switch {
			case q.hasJobs():
				return " with unfinished jobs", true
			case q.HasDeadLetters && (t.Records == nil || *t.Records > 0):
				text, isAtStake = " with dead letters", true
			}
		}
	}
	return text, isAtStake
}

// confirmAlter calls apply, and asks first if the change lets a topic delete records.
func (c Admin) confirmAlter(
	cmd *cobra.Command, change configs.Change, topics []string, now clock.UnixMs, apply func() error,
) error {
	return commonflag.Change[struct{}]{
		Preview: func(p *output.Printer) (_ struct{}, question string, _ error) {
			ctx, cancel := context.WithTimeout(cmd.Context(), Timeout)
			defer cancel()
			for _, change.Name = range topics {
				err := configs.Alter(ctx, c.Raw, true, change)
				if _, isRefused := errors.AsType[*service.Error](err); isRefused {
					continue // apply reports it.
				} else if err != nil {
					return struct{}{}, "", err
				}
				if losses := c.lossesOf(ctx, change, now); len(losses) > 0 {
					question = "Change the configs? What is deleted cannot be restored."
					fmt.Fprintf(p.Out, "%s: %s\n", output.Visible(&change.Name, nil), strings.Join(losses, " "))
				}
			}
			return struct{}{}, question, nil
		},
		Apply: func(struct{}) error { return apply() },
	}.Ask(cmd)
}

// lossesOf returns a sentence for each kind of records that a change lets a topic delete.
func (c Admin) lossesOf(ctx context.Context, change configs.Change, now clock.UnixMs) []string {
	l, err := change.Losses(ctx, c.Raw)
	if err != nil {
		return []string{"It is unknown what the change deletes: " + usage.OneLine(err) + "."}
	}
	if !l.CutsRetention() {
		return l.Others
	}
	which := "oldest records"
	q := service.OffsetQuery{Topics: []string{change.Name}, Time: service.Latest}
	if !l.CutsBytes {
		q.Time = max(int64(now)-l.AgeMs, 0)
		which = "records from before " + output.Timestamp(clock.UnixMs(q.Time))
	}
	topics, _ := c.Cluster().Offsets(ctx, q) // Without offsets, the number is unknown.
	partitions, most := topics[change.Name].Partitions, new(int64)
	for _, one := range partitions {
		*most += max(one.At-one.Start, 0)
	}
	isUnknown := func(one service.Offsets) bool { return one.Err != nil }
	if len(partitions) == 0 || slices.ContainsFunc(partitions, isUnknown) {
		most = nil
	}
	return append(l.Others, fmt.Sprintf("The %s are deleted soon: %s now, and more as time passes.",
		which, atMost(most, "record")))
}
