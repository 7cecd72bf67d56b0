package group

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/kafkaproto/workertag"
)

// HTTPWorkerWarnings warns before the reset or the deletion of a share group with HTTP workers.
// Unlike members, they prevent neither, because one that has stopped still counts for a while.
func HTTPWorkerWarnings(id string, workers int) []string {
	if workers == 0 {
		return nil
	}
	return []string{fmt.Sprintf("group %s has had %s in the last 30 s; a job that is running "+
		"during this change cannot be completed", output.Visible(&id, nil),
		output.CountOf(int64(workers), "HTTP worker"))}
}

// DeletionWarnings returns the HTTPWorkerWarnings of groups of any type. It ignores a failure.
func DeletionWarnings(ctx context.Context, client kmsg.Requestor, ids ...string) (all []string) {
	described, _ := (&kmsg.ShareGroupDescribeRequest{GroupIDs: ids}).RequestWith(ctx, client)
	for i := 0; described != nil && i < len(described.Groups); i++ {
		g := &described.Groups[i]
		all = append(all, HTTPWorkerWarnings(g.GroupID, workertag.HTTPWorkers(&g.UnknownTags))...)
	}
	return all
}
