package command

import (
	"context"
	"errors"
	"slices"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/group"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
)

// confirmTopicDeletion asks only at a terminal, and only if work that is still to be done may be
// lost. Scripts have never needed --yes, and some of them have a terminal.
func (c Admin) confirmTopicDeletion(ctx context.Context, cmd *cobra.Command, names []string) error {
	if !commonflag.HasTerminal(cmd) {
		return nil
	}
	question := "Delete " + output.CountOf(int64(len(names)), "topic")
	if c.mayHaveJobs(ctx, names) {
		question += " with unfinished jobs"
	} else if !c.mayHavePending(ctx, names) {
		return nil
	}
	err := commonflag.Ask(cmd, func(p *output.Printer) error {
		// A topic that is broken can still be deleted.
		rejected, err := c.previewTopicDeletion(ctx, p, names)
		if err := errors.Join(append(rejected, err)...); err != nil {
			p.Warn("the preview is incomplete: " + usage.OneLine(err))
		}
		return nil
	}, question+"?")
	if err != nil {
		return service.Errorf("%v", err)
	}
	return nil
}

// mayHavePending is also true if the number of a topic's pending records is unknown.
func (c Admin) mayHavePending(ctx context.Context, names []string) bool {
	all, _, err := c.describeContents(ctx, names)
	return err != nil || slices.ContainsFunc(all, func(d topicDescribed) bool {
		return !d.Internal && (d.pending == nil || *d.pending > 0)
	})
}

// mayHaveJobs reports whether a share group that the user sees has a lag in one of the topics, or
// an unknown one.
func (c Admin) mayHaveJobs(ctx context.Context, names []string) bool {
	var request kmsg.DescribeShareGroupOffsetsRequest
	for _, id := range group.ShareGroups(ctx, c.Raw) {
		request.Groups = append(request.Groups, kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: id})
	}
	if len(request.Groups) == 0 {
		return false
	}
	response, _ := request.RequestWith(ctx, c.Raw) // It has the groups whose coordinators responded.
	lags := func(p kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition) bool {
		return p.Lag > 0 || p.Lag < 0 && p.StartOffset >= 0
	}
	for i := 0; response != nil && i < len(response.Groups); i++ {
		for _, t := range response.Groups[i].Topics {
			if slices.Contains(names, t.Topic) && slices.ContainsFunc(t.Partitions, lags) {
				return true
			}
		}
	}
	return false
}
