package command

import (
	"context"
	"errors"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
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
