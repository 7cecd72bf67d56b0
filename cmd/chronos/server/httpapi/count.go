package httpapi

import (
	"github.com/chronosdb/chronosdb/timer"
)

// countedPartitionsMax bounds the partitions of one answer.
const countedPartitionsMax = 10_000

// Counts says how much is pending.
type Counts struct {
	Pending int64 `json:"pending"` // in all
	// Partitions are those in which something is pending, or whose deliveries are paused.
	Partitions []PartitionCount `json:"partitions"`
	More       bool             `json:"more,omitempty"` // than an answer takes
}

// PartitionCount says how much is pending in one partition.
type PartitionCount struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Pending   int64  `json:"pending"`
	// NextDue and NextDueMs are when the first one is due whose delivery is not on its way.
	NextDue   string       `json:"next_due,omitempty"`
	NextDueMs timer.UnixMs `json:"next_due_ms,omitempty"`
	Paused    bool         `json:"paused"`
}

// Histogram says how much is due how soon.
type Histogram struct {
	NowMs   timer.UnixMs `json:"now_ms"`  // from where the buckets count
	Pending int64        `json:"pending"` // in all, which is exact, and the sum of the buckets
	// Estimated are those of them that were not counted one by one, because there are too many: the
	// soonest are counted, and how the others are spread over the buckets is estimated.
	Estimated int64    `json:"estimated"`
	Buckets   []Bucket `json:"buckets"`
}

// Bucket is what is due within WithinMs, and not within that of the bucket before.
type Bucket struct {
	WithinMs  *int64 `json:"within_ms"` // null: the rest
	Pending   int64  `json:"pending"`
	Estimated int64  `json:"estimated"` // of them
}

func countSchedules(c *call) (any, error) {
	topic, err := c.topicQuery()
	if err != nil {
		return nil, err
	}
	all, err := c.schedules.CountPending(c.ctx, topic)
	if err != nil {
		return nil, err
	}
	answer := Counts{Partitions: []PartitionCount{}}
	for _, p := range all {
		answer.Pending += p.Pending
		if p.Pending == 0 && !p.Paused {
			continue
		}
		if len(answer.Partitions) == countedPartitionsMax {
			answer.More = true
			continue
		}
		one := PartitionCount{
			Topic: p.Topic, Partition: p.Partition, Pending: p.Pending, Paused: p.Paused,
		}
		if p.Pending > 0 {
			one.NextDue, one.NextDueMs = FormatMoment(p.NextDue), p.NextDue
		}
		answer.Partitions = append(answer.Partitions, one)
	}
	return answer, nil
}

func histogramOfSchedules(c *call) (any, error) {
	topic, err := c.topicQuery()
	if err != nil {
		return nil, err
	}
	now := c.now()
	h, err := c.schedules.PendingHistogram(c.ctx, topic, now)
	if err != nil {
		return nil, err
	}
	answer := Histogram{
		NowMs: now, Pending: h.Pending, Estimated: h.Estimated,
		Buckets: make([]Bucket, 0, len(h.Buckets)),
	}
	for i, b := range h.Buckets {
		one := Bucket{Pending: b.Pending, Estimated: b.Estimated}
		if i < len(h.Buckets)-1 {
			ms := b.Within.Milliseconds()
			one.WithinMs = &ms
		}
		answer.Buckets = append(answer.Buckets, one)
	}
	return answer, nil
}

// topicQuery returns the topic that is asked for; empty: all.
func (c *call) topicQuery() (string, error) {
	topic, err := c.query.text("topic", false)
	if topic == nil {
		return "", err
	}
	return *topic, err
}
