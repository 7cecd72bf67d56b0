package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// TopicPage is one page of the list of topics.
type TopicPage struct {
	Topics     []TopicSummary `json:"topics"`
	Total      int            `json:"total"` // on all pages
	NextCursor string         `json:"next_cursor,omitempty"`
	Partial
}

// TopicSummary describes a topic. The sums are nil unless every partition has a leader that has
// responded.
type TopicSummary struct {
	Topic             string `json:"topic"`
	Partitions        int    `json:"partitions"`
	ReplicationFactor int    `json:"replication_factor"`
	Internal          bool   `json:"internal"`
	Paused            bool   `json:"paused"`
	Pending           *int64 `json:"pending,omitempty"`
	Records           *int64 `json:"records,omitempty"` // an upper bound, from the offsets
	Bytes             *int64 `json:"bytes,omitempty"`
	UnderReplicated   int    `json:"under_replicated"`
	Offline           int    `json:"offline"`

	Tiers *replication.RemoteTotals `json:"tiers,omitempty"`
}

// TopicDetail is a topic with one page of its partitions.
type TopicDetail struct {
	ID         [16]byte         `json:"-"`
	Summary    TopicSummary     `json:"summary"`
	Partitions []TopicPartition `json:"partitions"`
	NextCursor string           `json:"next_cursor,omitempty"`
	Partial
}

// TopicPartition describes a partition. The pointers are nil unless its leader has responded.
type TopicPartition struct {
	Partition int32         `json:"partition"`
	Leader    int32         `json:"leader"`
	Replicas  []int32       `json:"replicas"`
	InSync    []int32       `json:"in_sync"`
	Start     *batch.Offset `json:"start,omitempty"`
	End       *batch.Offset `json:"end,omitempty"`
	Bytes     *int64        `json:"bytes,omitempty"`
	Pending   *int64        `json:"pending,omitempty"`

	Tiers *replication.RemoteReport `json:"tiers,omitempty"`
}

// NewTopic is a request to create a topic.
type NewTopic struct {
	Topic             string             `json:"topic"`
	Partitions        *int32             `json:"partitions"`
	ReplicationFactor *int16             `json:"replication_factor"`
	Configs           map[string]*string `json:"configs"`
}

// Topics lists the topics that the caller may describe.
func (c *Client) Topics(ctx context.Context, q Query, withInternal bool) (TopicPage, error) {
	response, err := kmsg.NewPtrMetadataRequest().RequestWith(ctx, c.local())
	if err != nil {
		return TopicPage{}, err
	}
	all := slices.DeleteFunc(response.Topics, func(t kmsg.MetadataResponseTopic) bool {
		return t.IsInternal && !withInternal || !q.matches(*t.Topic)
	})
	topics, next, err := listOf(all,
		func(t kmsg.MetadataResponseTopic) string { return *t.Topic }).page(q)
	if err != nil {
		return TopicPage{}, err
	}
	details, err := c.describeTopics(ctx, topics)
	page := TopicPage{[]TopicSummary{}, len(all), next, c.partial()}
	for _, d := range details {
		page.Topics = append(page.Topics, d.Summary)
	}
	return page, err
}

// Topic describes one topic.
func (c *Client) Topic(ctx context.Context, name string, q Query) (TopicDetail, error) {
	if _, err := c.topic(ctx, name); err != nil {
		return TopicDetail{}, err
	}
	response, err := service.Metadata(ctx, c.local(), name)
	if err == nil {
		err = errorOf(response.Topics[0].ErrorCode, nil)
	}
	if err != nil {
		return TopicDetail{}, err
	}
	details, err := c.describeTopics(ctx, response.Topics)
	if err != nil {
		return TopicDetail{}, err
	}
	d := details[0]
	d.Partitions, d.NextCursor, err = listOf(d.Partitions,
		func(p TopicPartition) string { return partitionKey("", p.Partition) }).page(q)
	d.Partial = c.partial()
	return d, err
}

// partitionKey sorts partitions by topic and then by number.
func partitionKey(topic string, index int32) string { return fmt.Sprintf("%s %010d", topic, index) }

// describeTopics adds what the leaders know to the metadata of topics.
func (c *Client) describeTopics(
	ctx context.Context, topics []kmsg.MetadataResponseTopic,
) ([]TopicDetail, error) {
	image := c.n.o.Replicas.Image()
	var all []partitionID
	for _, t := range topics {
		if stored := image.TopicByID(t.TopicID); stored != nil {
			all = append(all, partitionsOf(stored)...)
		}
	}
	states, err := c.survey(ctx, all, partition.LatestTimestamp)
	seesBytes := c.sees(acl.Describe, acl.OfCluster()) // as for DescribeLogDirs
	details := make([]TopicDetail, len(topics))
	for i, t := range topics {
		stored := image.TopicByID(t.TopicID)
		details[i] = detailOf(&t, seesBytes,
			func(index int32) *partitionState { return states[partitionID{stored, index}] })
	}
	return details, err
}

func detailOf(
	t *kmsg.MetadataResponseTopic, seesBytes bool, stateOf func(index int32) *partitionState,
) TopicDetail {
	s := TopicSummary{Topic: *t.Topic, Partitions: len(t.Partitions), Internal: t.IsInternal}
	partitions := make([]TopicPartition, len(t.Partitions))
	var pending, records, bytes int64
	var tiers *replication.RemoteTotals
	isComplete := true
	for i, p := range t.Partitions {
		to := &partitions[i]
		*to = TopicPartition{
			Partition: p.Partition, Leader: p.Leader,
			Replicas: append([]int32{}, p.Replicas...), InSync: append([]int32{}, p.ISR...),
		}
		s.ReplicationFactor = max(s.ReplicationFactor, len(p.Replicas))
		if p.Leader < 0 {
			s.Offline++
		} else if len(p.ISR) < len(p.Replicas) {
			s.UnderReplicated++
		}
		state := stateOf(p.Partition)
		if state == nil {
			isComplete = false
			continue
		}
		to.Start, to.End, to.Pending = &state.Start, &state.End, &state.Pending
		if seesBytes {
			to.Bytes, to.Tiers = &state.Bytes, state.Tiers
		}
		s.Paused = s.Paused || state.IsPaused
		pending, bytes = pending+state.Pending, bytes+state.Bytes
		records += int64(state.End - state.Start)
		tiers = tiers.Plus(state.Tiers.Totals())
	}
	if isComplete {
		s.Pending, s.Records = &pending, &records
		if seesBytes {
			s.Bytes, s.Tiers = &bytes, tiers
		}
	}
	return TopicDetail{ID: t.TopicID, Summary: s, Partitions: partitions}
}

// CreateTopic creates a topic, and describes it as far as the caller may know it.
func (c *Client) CreateTopic(ctx context.Context, t NewTopic) (TopicSummary, error) {
	one := kmsg.CreateTopicsRequestTopic{
		Topic: t.Topic, NumPartitions: *cmp.Or(t.Partitions, new(int32(-1))),
		ReplicationFactor: *cmp.Or(t.ReplicationFactor, new(int16(-1))),
	}
	for _, name := range slices.Sorted(maps.Keys(t.Configs)) {
		one.Configs = append(one.Configs,
			kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: t.Configs[name]})
	}
	response, err := (&kmsg.CreateTopicsRequest{
		Topics: []kmsg.CreateTopicsRequestTopic{one}, TimeoutMillis: int32(changeWait.Milliseconds()),
	}).RequestWith(ctx, c.local())
	if err != nil {
		return TopicSummary{}, err
	}
	created := &response.Topics[0]
	if err := errorOf(created.ErrorCode, created.ErrorMessage); err != nil {
		return TopicSummary{}, err
	}
	if c.sees(acl.Describe, acl.OfTopic(t.Topic)) {
		if d, err := c.Topic(ctx, t.Topic, Query{}); err == nil { // The creation has succeeded anyway.
			return d.Summary, nil
		}
	}
	return TopicSummary{
		Topic: t.Topic, Partitions: int(max(created.NumPartitions, one.NumPartitions, 0)),
		ReplicationFactor: int(max(created.ReplicationFactor, one.ReplicationFactor, 0)),
	}, nil
}

// DeletedTopic is the response to the deletion of a topic.
type DeletedTopic struct {
	Topic string `json:"topic"`
}

// DeleteTopic deletes a topic with its records.
func (c *Client) DeleteTopic(ctx context.Context, name string) (DeletedTopic, error) {
	response, err := (&kmsg.DeleteTopicsRequest{
		Topics:        []kmsg.DeleteTopicsRequestTopic{{Topic: &name}},
		TimeoutMillis: int32(changeWait.Milliseconds()),
	}).RequestWith(ctx, c.local())
	if err != nil {
		return DeletedTopic{}, err
	}
	return DeletedTopic{name}, errorOf(response.Topics[0].ErrorCode, response.Topics[0].ErrorMessage)
}
