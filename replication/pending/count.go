package pending

import (
	"context"
	"math"
	"time"

	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dues"
)

// Count summarizes the pending records of one partition.
type Count struct {
	Topic     string `json:"Topic"`
	Partition int32  `json:"Partition"`
	Pending   int64  `json:"Pending"`
	// NextDue ignores records that are paused or being delivered. It is 0 if there is no other.
	NextDue timer.UnixMs `json:"NextDue"`
	Paused  bool         `json:"Paused"`
	// IsLagging is Gaps.IsLagging for this partition.
	IsLagging bool `json:"Lagging,omitempty"`
}

// wireCount is a Count from a leader. Only version 0.7.0 sets IsSkipped, together with a NextDue,
// if only paused records are left.
type wireCount struct {
	Count
	IsSkipped bool `json:"IsSkipped,omitempty"` // no run is at NextDue
}

func countsToWire(counts []Count) []wireCount {
	all := make([]wireCount, len(counts))
	for i, c := range counts {
		all[i].Count = c
	}
	return all
}

func (w wireCount) count() Count {
	if w.IsSkipped {
		w.NextDue = 0
	}
	return w.Count
}

// Histogram groups pending records by the time until they are due. The earliest records are counted
// exactly. Beyond a scan limit, the rest is estimated from a sample.
type Histogram struct {
	Pending int64 `json:"Pending"` // the exact total
	// Estimated is how many of the records were assigned to buckets by estimate, not by counting.
	Estimated int64    `json:"Estimated"`
	Buckets   []Bucket `json:"Buckets"`
	Gaps      `json:"-"`
}

// wireHistogram is one node's histogram.
type wireHistogram struct {
	Histogram
	Lagging bool `json:"Lagging,omitempty"`
}

// Bucket counts the records that are due within a time from now, excluding those of the earlier
// buckets. The last bucket is unbounded.
type Bucket struct {
	Within    time.Duration `json:"Within"`
	Pending   int64         `json:"Pending"`
	Estimated int64         `json:"Estimated"` // the estimated part of Pending
}

// histogramBounds are the upper bounds of the buckets. The first bucket has the overdue records.
var histogramBounds = []time.Duration{
	0, time.Second, time.Minute, time.Hour, 24 * time.Hour, 7 * 24 * time.Hour,
	30 * 24 * time.Hour, math.MaxInt64,
}

func newHistogram() Histogram {
	h := Histogram{Buckets: make([]Bucket, len(histogramBounds))}
	for i, within := range histogramBounds {
		h.Buckets[i].Within = within
	}
	return h
}

// Add adds another histogram, unless it is empty.
func (h *Histogram) Add(o Histogram) {
	switch {
	case o.Buckets == nil:
		return
	case h.Buckets == nil:
		*h = newHistogram()
	}
	h.Pending += o.Pending
	h.Estimated += o.Estimated
	for i := range min(len(h.Buckets), len(o.Buckets)) { // o may come from another broker.
		h.Buckets[i].Pending += o.Buckets[i].Pending
		h.Buckets[i].Estimated += o.Buckets[i].Estimated
	}
}

// CountByPartition counts the pending records of each partition of a topic, or of all topics if
// topic is empty. It reads the index only where a partition's first entry has changed.
func CountByPartition(ctx context.Context, n Node, topic string) ([]Count, error) {
	parts, lagging, err := updatedPartitions(ctx, n, topic, -1)
	if err != nil {
		return nil, err
	}
	counts := make([]Count, 0, len(parts))
	for _, part := range parts {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		one := Count{
			Topic: part.Topic(), Partition: part.Index(), Pending: part.Schedule().Pending(),
			Paused: part.Schedule().IsPaused(), IsLagging: lagging[part],
		}
		if one.Pending > 0 {
			one.NextDue, err = part.Schedule().FirstRun()
			if err != nil {
				return nil, part.ScheduleError(err)
			}
		}
		counts = append(counts, one)
	}
	return counts, nil
}

// CountByDue builds the histogram of a topic, or of all topics if topic is empty. It reads about
// scans index entries at most.
func CountByDue(
	ctx context.Context, n Node, topic string, now timer.UnixMs, scans int,
) (Histogram, error) {
	h := newHistogram()
	parts, lagging, err := updatedPartitions(ctx, n, topic, -1)
	if err != nil {
		return h, err
	}
	h.IsLagging = len(lagging) > 0
	c := NewHistogramBuilder(ctx, schedulesOf(parts), now, scans)
	for _, part := range parts {
		if err := ctx.Err(); err != nil {
			return h, err
		}
		if err := c.Add(part.Schedule(), &h); err != nil {
			return h, part.ScheduleError(err)
		}
	}
	return h, nil
}

// HistogramBuilder counts several partitions with a shared budget of index entries.
type HistogramBuilder struct {
	plan  countPlan
	tally dues.Tally
}

// NewHistogramBuilder returns a builder that reads about scans index entries of the schedules.
func NewHistogramBuilder(
	ctx context.Context, schedules []*timer.Schedule, now timer.UnixMs, scans int,
) *HistogramBuilder {
	var edges []timer.UnixMs
	for _, within := range histogramBounds[:len(histogramBounds)-1] {
		edges = append(edges, now.Add(within)+1)
	}
	return &HistogramBuilder{planEarliest(ctx, schedules, edges, scans), dues.NewTally(edges)}
}

// Add counts one of the schedules into h.
func (c *HistogramBuilder) Add(s *timer.Schedule, h *Histogram) error {
	clear(c.tally.Counts)
	clear(c.tally.Estimated)
	if err := c.plan.count(s, &c.tally); err != nil {
		return err
	}
	if h.Buckets == nil {
		*h = newHistogram()
	}
	for i, n := range c.tally.Counts {
		h.Pending += n
		h.Buckets[i].Pending += n
		h.Estimated += c.tally.Estimated[i]
		h.Buckets[i].Estimated += c.tally.Estimated[i]
	}
	return nil
}
