package command

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/configs"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file finds the queues of topics. Like the deletion itself, it needs only Kafka's protocol.

// topicQueue is a share group that reads a topic, or keeps its dead jobs there.
type topicQueue struct {
	Group string `json:"group"`
	// Unfinished is the group's lag, an upper bound of its jobs. It is omitted if it is unknown.
	Unfinished     *int64 `json:"unfinished,omitempty"`
	HasDeadLetters bool   `json:"dead_letters,omitempty"`
}

func (q topicQueue) hasJobs() bool { return q.Unfinished == nil || *q.Unfinished > 0 }

func (q topicQueue) loss() string {
	if q.HasDeadLetters {
		return "its dead jobs"
	}
	return "its topic, with " + atMost(q.Unfinished, "unfinished job")
}

// queuesByTopic returns the share groups that the user may see. isPartial is set if others may be
// missing.
func (c Admin) queuesByTopic(ctx context.Context) (_ map[string][]topicQueue, isPartial bool) {
	listed, err := c.someGroups(ctx, []string{group.Share}, nil)
	isPartial = err != nil || c.coordinatorGap(ctx, offsetsTopic, "queues") != nil
	var ids []string
	var request kmsg.DescribeShareGroupOffsetsRequest
	for _, g := range listed {
		if g.Type == group.Share { // Old brokers have no filter.
			ids = append(ids, g.Group)
			request.Groups = append(request.Groups,
				kmsg.DescribeShareGroupOffsetsRequestGroup{GroupID: g.Group})
		}
	}
	if len(ids) == 0 {
		return nil, isPartial
	}
	all := map[string][]topicQueue{}
	response, err := request.RequestWith(ctx, c.Raw) // It has the groups whose coordinators responded.
	isPartial = isPartial || err != nil
	for i := 0; response != nil && i < len(response.Groups); i++ {
		g := &response.Groups[i]
		isPartial = isPartial || kerr.IsRetriable(kerr.ErrorForCode(g.ErrorCode))
		for _, t := range g.Topics {
			all[t.Topic] = append(all[t.Topic], topicQueue{g.GroupID, lagOf(t.Partitions), false})
		}
	}
	q := configs.Query{Kind: configs.Group, Keys: []string{metadata.ConfigDeadLetterTopic}}
	resources, err := q.Describe(ctx, c.Raw, ids...)
	for _, r := range resources {
		topic := r.Configs[metadata.ConfigDeadLetterTopic].Text
		all[topic] = append(all[topic], topicQueue{r.Name, new(int64), true})
	}
	for _, queues := range all {
		slices.SortStableFunc(queues,
			func(a, b topicQueue) int { return strings.Compare(a.Group, b.Group) })
	}
	return all, isPartial || err != nil
}

// lagOf returns nil if the lag of a partition in which the group has begun is unknown.
func lagOf(partitions []kmsg.DescribeShareGroupOffsetsResponseGroupTopicPartition) *int64 {
	sum := int64(0)
	for _, p := range partitions {
		if p.ErrorCode != 0 || p.Lag < 0 && p.StartOffset >= 0 {
			return nil
		}
		sum += max(p.Lag, 0)
	}
	return &sum
}
