package pending

import (
	"context"
	"math"
	"time"

	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

const (
	// ScanMax bounds the index entries that one histogram counts exactly.
	ScanMax = 1_000_000
	// histogramEntryBytesMin is a lower bound on the disk size of an index entry. A smaller average
	// means that most entries are still in memory, so the file sizes are useless for an estimate.
	histogramEntryBytesMin = 4
)

// Count summarizes the pending records of one partition.
type Count struct {
	Topic     string `json:"Topic"`
	Partition int32  `json:"Partition"`
	Pending   int64  `json:"Pending"`
	// NextDue ignores records that are being delivered. It is undefined if no record is pending.
	NextDue timer.UnixMs `json:"NextDue"`
	Paused  bool         `json:"Paused"`
}

// Histogram groups pending records by the time until they are due. The earliest records are counted
// exactly. Beyond a scan limit, the rest is estimated from the size of the index on disk.
type Histogram struct {
	Pending int64 `json:"Pending"` // the exact total
	// Estimated is how many of the records were assigned to buckets by estimate, not by counting.
	Estimated int64    `json:"Estimated"`
	Buckets   []Bucket `json:"Buckets"`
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
// topic is empty. It reads only counters and the first index entry of each partition.
func CountByPartition(ctx context.Context, n Node, topic string) ([]Count, error) {
	parts, err := updatedPartitions(ctx, n, topic, -1)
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
			Paused: part.Schedule().IsPaused(),
		}
		if one.Pending > 0 {
			if one.NextDue, _, err = part.Schedule().FirstDue(); err != nil {
				return nil, part.ScheduleError(err)
			}
		}
		counts = append(counts, one)
	}
	return counts, nil
}

// CountByDue builds the histogram of a topic, or of all topics if topic is empty. It reads about
// scans index entries, or up to twice as many if the index files do not allow an estimate.
func CountByDue(
	ctx context.Context, n Node, topic string, now timer.UnixMs, scans int,
) (Histogram, error) {
	h := newHistogram()
	parts, err := updatedPartitions(ctx, n, topic, -1)
	if err != nil {
		return h, err
	}
	c := NewHistogramBuilder(now, scans, 2*scans)
	for _, part := range parts {
		c.Expect(part.Schedule())
	}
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

// histogramBuilder counts several partitions with a shared budget of index entries.
type histogramBuilder struct {
	now       timer.UnixMs
	budget    int // the remaining budget while an estimate is possible
	hardLimit int // the remaining budget in any case
	// pending is the total of the partitions that are not counted yet. Each partition gets a
	// proportional share of the budget, so nothing is estimated if the budget covers all entries.
	pending int64

	first    timer.UnixMs // the earliest due time, excluding deliveries in flight
	hasFirst bool
}

// NewHistogramBuilder returns a builder that reads scans index entries, or up to hardLimit if the
// index files do not allow an estimate.
func NewHistogramBuilder(now timer.UnixMs, scans, hardLimit int) *histogramBuilder {
	return &histogramBuilder{now: now, budget: scans, hardLimit: hardLimit}
}

// Expect registers a partition's schedule, which may be nil. All schedules must be registered
// before the first Add.
func (c *histogramBuilder) Expect(s *timer.Schedule) {
	if s != nil {
		c.pending += s.Pending()
	}
}

// FirstDue returns the earliest due time in the added schedules, excluding deliveries in flight.
func (c *histogramBuilder) FirstDue() (due timer.UnixMs, ok bool) { return c.first, c.hasFirst }

// Add counts the schedule of one partition, which may be nil, into h.
func (c *histogramBuilder) Add(s *timer.Schedule, h *Histogram) error {
	if s == nil {
		return nil
	}
	one := newHistogram()
	one.Pending = s.Pending()
	first, ok, err := s.FirstDue()
	if err != nil {
		return err
	}
	if ok && (!c.hasFirst || first < c.first) {
		c.first, c.hasFirst = first, true
	}
	if one.Pending == 0 {
		h.Add(one)
		return nil
	}
	share := c.budget
	if c.pending > int64(c.budget) {
		share = int(float64(c.budget) * float64(one.Pending) / float64(max(c.pending, one.Pending)))
	}
	c.pending = max(0, c.pending-one.Pending)
	scan := bucketScan{builder: c, schedule: s, histogram: &one, uncounted: one.Pending}
	if next, ok := s.NextDue(); ok { // Earlier records are already being delivered.
		scan.next = entry.FirstKeyAt(next)
	}
	if low := s.Low(); scan.next.Less(low) {
		scan.next = low
	}
	if err := scan.run(share); err != nil {
		return err
	}
	h.Add(one)
	return nil
}

// bucketScan is the scan of one partition's index.
type bucketScan struct {
	builder   *histogramBuilder
	schedule  *timer.Schedule
	histogram *Histogram
	next      entry.Key // the first key that has not been scanned
	at        int       // bucket of the last entry
	uncounted int64
}

// scanChunk is the number of entries that are counted before another estimate is attempted.
const scanChunk = 50_000

// run counts up to share entries and estimates the rest. It keeps counting while most of the rest
// is still in the index's memory, which holds fewer than ScanMax entries.
func (b *bucketScan) run(share int) error {
	for b.uncounted > 0 {
		limit := min(share, b.builder.budget)
		if limit <= 0 {
			sizes, all, err := b.sizes()
			if err != nil {
				return err
			}
			if all >= uint64(b.uncounted)*histogramEntryBytesMin || b.builder.hardLimit <= 0 {
				b.estimate(sizes, all)
				return nil
			}
			limit = min(scanChunk, b.builder.hardLimit)
		}
		seen, err := b.count(limit)
		if err != nil {
			return err
		}
		share -= seen
		b.builder.budget -= seen
		b.builder.hardLimit -= seen
		if seen < limit {
			b.end()
			return nil
		}
	}
	return nil
}

// count counts at most limit entries.
func (b *bucketScan) count(limit int) (seen int, err error) {
	buckets := b.histogram.Buckets
	last := len(buckets) - 1
	err = b.schedule.ScanPending(b.next, limit, func(e entry.Entry) bool {
		for b.at < last && e.Due.Sub(b.builder.now) > buckets[b.at].Within {
			b.at++
		}
		if b.at == last || b.uncounted == 0 {
			return false // all that follow are in the last bucket
		}
		seen++
		buckets[b.at].Pending++
		b.uncounted--
		b.next = e.Key.After()
		return true
	})
	return seen, err
}

// end finishes a scan that has reached the last bucket or the end of the index. The uncounted
// records then belong to the last bucket, or were removed concurrently.
func (b *bucketScan) end() {
	last := len(b.histogram.Buckets) - 1
	if b.at < last {
		b.histogram.Pending -= b.uncounted
	} else {
		b.histogram.Buckets[last].Pending += b.uncounted
	}
	b.uncounted = 0
}

// sizes returns the disk size of the unscanned index range of each bucket, and their sum.
func (b *bucketScan) sizes() (sizes []uint64, all uint64, err error) {
	buckets := b.histogram.Buckets
	sizes = make([]uint64, len(buckets))
	from := b.next
	for i := b.at; i < len(buckets); i++ {
		to := entry.FirstKeyAt(math.MaxInt64)
		if i < len(buckets)-1 {
			to = entry.FirstKeyAt(b.builder.now.Add(buckets[i].Within) + 1)
		}
		if to.Less(from) {
			continue
		}
		if sizes[i], err = b.schedule.IndexBytes(from, to); err != nil {
			return nil, 0, err
		}
		all += sizes[i]
		from = to
	}
	return sizes, all, nil
}

// estimate distributes the uncounted records over the buckets in proportion to sizes.
func (b *bucketScan) estimate(sizes []uint64, all uint64) {
	buckets := b.histogram.Buckets
	rest := b.uncounted
	for i := range sizes {
		share := rest // The last bucket gets the rounding remainder.
		if i < len(sizes)-1 {
			share = 0
			if all > 0 {
				share = min(rest, int64(float64(b.uncounted)*float64(sizes[i])/float64(all)))
			}
		}
		buckets[i].Pending += share
		buckets[i].Estimated += share
		rest -= share
	}
	b.histogram.Estimated += b.uncounted
	b.uncounted = 0
}
