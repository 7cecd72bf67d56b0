package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/resetplan"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/partition"
)

var errHasMembers = errorf(HasMembers, "the group has members, which would overwrite the new "+
	"offsets; stop its consumers first")

// Reset commits new offsets for a consumer group that has no members. A dry run also works while
// the group has members. If r names a topic, a missing group is created.
func (c *Client) Reset(ctx context.Context, id string, r queues.Reset) ([]queues.Move, error) {
	c.wait = changeWait
	if r.Topic != "" && !r.May(acl.Read, r.Topic) { // before the topic's existence shows
		return nil, errorf(Denied, "the request needs Read on topic %.249q", r.Topic)
	}
	g, coordinator, err := c.findGroup(ctx, id, r.Topic != "")
	if err != nil {
		return nil, err
	}
	selected, err := c.selectPartitions(ctx, g, &r)
	if err != nil {
		return nil, err
	}
	if len(g.members) > 0 && !r.DryRun {
		return nil, errHasMembers
	}
	if r.Offset != nil {
		r.Time = partition.LatestTimestamp
	}
	states, err := c.survey(ctx, selected, r.Time)
	if err != nil {
		return nil, err
	}
	target := resetplan.Target{Offset: (*int64)(r.Offset)}
	moves := make([]queues.Move, len(selected))
	for i, p := range selected {
		s := states[p]
		if s == nil {
			return nil, errorf(Unavailable, "the offsets of partition %s-%d are unknown, because %s; "+
				"nothing was changed, so try again", p.topic.Name, p.index, c.outage())
		}
		to := target.In(resetplan.Partition{
			Start: int64(s.Start), End: int64(s.End), Listed: int64(s.At),
		})
		moves[i] = queues.Move{Topic: p.topic.Name, Index: p.index, From: -1, To: batch.Offset(to)}
		if old := g.partitions[partitionName{p.topic.Name, p.index}]; old != nil && old.Committed != nil {
			moves[i].From = batch.Offset(*old.Committed)
		}
	}
	if r.DryRun {
		return moves, nil
	}
	return moves, coordinator.commit(ctx, id, moves)
}

// selectPartitions returns the partitions of a reset in order.
func (c *Client) selectPartitions(
	ctx context.Context, g *group, r *queues.Reset,
) (all []partitionID, _ error) {
	if r.Topic != "" {
		t, err := c.topic(ctx, r.Topic)
		if err != nil {
			return nil, err
		}
		if r.Partition < 0 {
			return partitionsOf(t), nil
		}
		one, err := findPartition(t, r.Partition)
		return []partitionID{one}, err
	}
	image := c.n.o.Replicas.Image()
	for key, p := range g.partitions {
		if p.Committed != nil && key.isIn(image) {
			all = append(all, partitionID{image.Topic(key.topic), key.index})
		}
	}
	if len(all) == 0 {
		return nil, errorf(Refused, "the group has no committed offsets; name the topic to reset")
	}
	slices.SortFunc(all, func(a, b partitionID) int {
		return cmp.Or(strings.Compare(a.topic.Name, b.topic.Name), cmp.Compare(a.index, b.index))
	})
	// OffsetCommit checks this too, but it would still commit the offsets of the other topics.
	for i, p := range all {
		if (i == 0 || all[i-1].topic != p.topic) && !r.May(acl.Read, p.topic.Name) {
			return nil, errorf(Denied, "the request needs Read on topic %q", p.topic.Name)
		}
	}
	return all, nil
}

func (b brokerClient) commit(ctx context.Context, id string, moves []queues.Move) error {
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = id
	for i, m := range moves {
		if i == 0 || moves[i-1].Topic != m.Topic {
			request.Topics = append(request.Topics, kmsg.OffsetCommitRequestTopic{Topic: m.Topic})
		}
		t := &request.Topics[len(request.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.OffsetCommitRequestTopicPartition{
			Partition: m.Index, Offset: int64(m.To), LeaderEpoch: -1,
		})
	}
	response, err := request.RequestWith(ctx, b)
	if err != nil {
		return err
	}
	var failures []int16
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != 0 {
				failures = append(failures, p.ErrorCode)
			}
		}
	}
	switch {
	case len(failures) == 0:
		return nil
	case len(failures) < len(moves):
		return errorf(Unavailable, "%d of %d offsets were not changed; try again: %v", len(failures),
			len(moves), errorOf(failures[0], nil))
	case failures[0] == kerr.UnknownMemberID.Code, failures[0] == kerr.RebalanceInProgress.Code:
		return errHasMembers // A member has joined in the meantime.
	}
	return errorOf(failures[0], nil)
}
