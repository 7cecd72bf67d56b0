package queue

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file deals with the workers and producers that start before their queue is created.

// Exists reports whether a worker can join its group without skipping the jobs of a topic by
// Kafka's default. The group then has start offsets in the topic, or a config for its start.
func Exists(ctx context.Context, c service.Cluster, topic, id string) (bool, error) {
	a := admin{client: c}
	response, err := service.Metadata(ctx, c.Coordinator(id), topic)
	if err == nil && len(response.Topics) > 0 {
		err = kerr.ErrorForCode(response.Topics[0].ErrorCode)
	}
	if errors.Is(err, kerr.UnknownTopicOrPartition) {
		return false, nil
	} else if err != nil {
		return false, err
	}
	topics, err := a.groupTopics(ctx, id)
	if err != nil || slices.Contains(topics, topic) {
		return err == nil, err
	}
	own, err := a.configs(ctx, configs.Group, id)
	if errors.Is(err, kerr.GroupAuthorizationFailed) {
		// A group that has members gets no start offsets for a further topic before it is read.
		return len(topics) > 0, nil
	}
	return own.isSet[metadata.ConfigShareOffsetReset], nil
}

// orderWarnings says what a plan cannot repair after a producer has created the queue's topic, or a
// worker its group.
func (a admin) orderWarnings(ctx context.Context, o *options, p *Plan) (all []Warning) {
	if !slices.Contains(p.Group.Set, metadata.ConfigShareOffsetReset) {
		return nil
	}
	for _, d := range p.Topic.Differences {
		if d.Name == SettingPartitions && !d.IsConflict && o.declared.isGiven {
			all = append(all, Warning{d.Name, o.name, fmt.Sprintf("topic %s existed before its queue, and "+
				"keeps partitions=%s, while a new queue has %s; declare the number that you want",
				o.name, p.Topic.Settings[d.Name], d.Wanted)})
		}
	}
	if n := a.recordsBeforeStart(ctx, o); n > 0 {
		all = append(all, Warning{metadata.ConfigShareOffsetReset, o.name, fmt.Sprintf("a worker has "+
			"created group %s, which skipped any jobs that %s had at that time, and starts after %s; to "+
			"run them all, even those that have run, stop the workers and use chronos share reset %s "+
			"--topic %[2]s --to-earliest", output.Visible(&o.group, nil), o.name,
			output.CountOf(n, "record"), output.ShellWord(o.group))})
	}
	return all
}

// recordsBeforeStart counts the offsets before the group's start. It omits what it cannot read.
func (a admin) recordsBeforeStart(ctx context.Context, o *options) (n int64) {
	starts, _ := a.groupStarts(ctx, o.group)
	if starts[o.name] == nil {
		return 0
	}
	q := service.OffsetQuery{Topics: []string{o.name}, Time: service.Earliest}
	listed, _ := a.client.Offsets(ctx, q)
	for i, p := range listed[o.name].Partitions {
		if p.Err == nil {
			n += max(starts[o.name][int32(i)]-p.Start, 0)
		}
	}
	return n
}
