package httpapi

import (
	"github.com/chronosdb/chronosdb/timer"
)

// countedPartitionsMax limits the number of partitions in a Counts response.
const countedPartitionsMax = 10_000

// Counts holds the numbers of pending records, which are scheduled but not yet delivered.
type Counts struct {
	Pending int64 `json:"pending"` // total over all partitions
	// Partitions lists the partitions that have pending records or whose deliveries are paused.
	Partitions []PartitionCount `json:"partitions"`
	More       bool             `json:"more,omitempty"` // Partitions is truncated
	Offline    Offline          `json:"offline,omitempty"`
	Lagging    bool             `json:"lagging,omitempty"`
}

// PartitionCount is the number of pending records in one partition.
type PartitionCount struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Pending   int64  `json:"pending"`
	// NextDue and NextDueMs are the earliest due time among the records that are neither paused nor
	// already being delivered.
	NextDue   string       `json:"next_due,omitempty"`
	NextDueMs timer.UnixMs `json:"next_due_ms,omitempty"`
	Paused    bool         `json:"paused"`
}

// Histogram counts pending records by the time until they are due.
type Histogram struct {
	NowMs   timer.UnixMs `json:"now_ms"`  // reference time of the buckets
	Pending int64        `json:"pending"` // exact total, equal to the sum of the buckets
	// Estimated is the number of records whose bucket is an estimate. If there are very many records,
	// only those with the earliest due times are counted individually.
	Estimated int64    `json:"estimated"`
	Buckets   []Bucket `json:"buckets"`
	Offline   Offline  `json:"offline,omitempty"`
	Lagging   bool     `json:"lagging,omitempty"`
}

// Bucket counts the records that are due within WithinMs and are not in an earlier bucket.
type Bucket struct {
	WithinMs  *int64 `json:"within_ms"` // nil in the last bucket, which is unbounded
	Pending   int64  `json:"pending"`
	Estimated int64  `json:"estimated"` // the part of Pending that is estimated
}

func countSchedules(c *call) (any, error) {
	topic, err := c.topicQuery()
	if err != nil {
		return nil, err
	}
	all, gaps, err := c.Schedules.CountAllowedPending(c.ctx, topic, c.allows)
	if err != nil {
		return nil, err
	}
	response := Counts{Partitions: []PartitionCount{}, Offline: gaps.Offline, Lagging: gaps.IsLagging}
	for _, p := range all {
		response.Pending += p.Pending
		if p.Pending == 0 && !p.Paused {
			continue
		}
		if len(response.Partitions) == countedPartitionsMax {
			response.More = true
			continue
		}
		one := PartitionCount{
			Topic: p.Topic, Partition: p.Partition, Pending: p.Pending, Paused: p.Paused,
		}
		if p.Pending > 0 && p.NextDue != 0 {
			one.NextDue, one.NextDueMs = FormatTimestamp(p.NextDue), p.NextDue
		}
		response.Partitions = append(response.Partitions, one)
	}
	return response, nil
}

func histogramOfSchedules(c *call) (any, error) {
	topic, err := c.topicQuery()
	if err != nil {
		return nil, err
	}
	now := c.now()
	h, err := c.Schedules.PendingHistogram(c.ctx, topic, c.allows, now)
	if err != nil {
		return nil, err
	}
	response := Histogram{
		NowMs: now, Pending: h.Pending, Estimated: h.Estimated, Offline: h.Offline, Lagging: h.IsLagging,
		Buckets: make([]Bucket, 0, len(h.Buckets)),
	}
	for i, b := range h.Buckets {
		one := Bucket{Pending: b.Pending, Estimated: b.Estimated}
		if i < len(h.Buckets)-1 {
			one.WithinMs = new(b.Within.Milliseconds())
		}
		response.Buckets = append(response.Buckets, one)
	}
	return response, nil
}

// topicQuery returns the topic parameter, or "" for all topics.
func (c *call) topicQuery() (string, error) {
	topic, err := c.query.text("topic", false)
	if topic == nil {
		return "", err
	}
	return *topic, err
}
