package pending

import (
	"context"
	"math"
	"time"

	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
)

const (
	// ScanMax bounds the entries of the index that one histogram counts one by one.
	ScanMax = 1_000_000
	// histogramEntryBytesMin is less than an entry of the index takes on disk. Where it takes less,
	// most of the entries are not in files yet, and the files say little of them.
	histogramEntryBytesMin = 4
)

// Count counts one partition.
type Count struct {
	Topic     string `json:"Topic"`
	Partition int32  `json:"Partition"`
	Pending   int64  `json:"Pending"`
	// NextDue ignores records that are being delivered. It is undefined if no record is pending.
	NextDue timer.UnixMs `json:"NextDue"`
	Paused  bool         `json:"Paused"`
}

// Histogram says how soon what is pending is due. What is due soonest is counted, entry by entry;
// behind a bound the rest is estimated by the size of the index.
type Histogram struct {
	Pending int64 `json:"Pending"` // in all: a counter says so, it is exact
	// Estimated is how many of the records were assigned to buckets by estimate, not by counting.
	Estimated int64    `json:"Estimated"`
	Buckets   []Bucket `json:"Buckets"`
}

// Bucket has what is due within a time from now, and not within that of the bucket
// before. The last one has the rest.
type Bucket struct {
	Within    time.Duration `json:"Within"`
	Pending   int64         `json:"Pending"`
	Estimated int64         `json:"Estimated"` // of them
}

// histogramBounds are the buckets' bounds; what is overdue is within 0.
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

// CountByPartition counts what is pending by partition, of one topic or, if it is empty, of all. It
// reads counters, and of each partition the first entry of the index.
func CountByPartition(ctx context.Context, n Node, topic string) ([]Count, error) {
	parts, err := updatedPartitions(ctx, n, topic, -1)
	if err != nil {
		return nil, err
	}
	counts := make([]Count, 0, len(parts))
	for _, in := range parts {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		one := Count{
			Topic: in.Topic(), Partition: in.Index(), Pending: in.Schedule().Pending(),
			Paused: in.Schedule().IsPaused(),
		}
		if one.Pending > 0 {
			if one.NextDue, _, err = in.Schedule().FirstDue(); err != nil {
				return nil, in.ScheduleError(err)
			}
		}
		counts = append(counts, one)
	}
	return counts, nil
}

// CountByDue counts what is pending by how soon it is due, of one topic or, if it is empty,
// of all. It reads the index only: about scans entries of it, or twice as many where its files say
// too little about the rest.
func CountByDue(
	ctx context.Context, n Node, topic string, now timer.UnixMs, scans int,
) (Histogram, error) {
	h := newHistogram()
	parts, err := updatedPartitions(ctx, n, topic, -1)
	if err != nil {
		return h, err
	}
	c := NewCensus(now, scans, 2*scans)
	for _, in := range parts {
		c.Expect(in.Schedule())
	}
	for _, in := range parts {
		if err := ctx.Err(); err != nil {
			return h, err
		}
		if err := c.Take(in.Schedule(), &h); err != nil {
			return h, in.ScheduleError(err)
		}
	}
	return h, nil
}

// census counts partitions one after the other, with a bound on what it looks at in all.
type census struct {
	now  timer.UnixMs
	left int // entries that are to be looked at, at most, where the rest can be estimated
	most int // entries that may be looked at in any case
	// pending is what waits in the partitions that are not counted yet. Each gets a share of what
	// is left according to it, so that nothing is estimated where all can be counted.
	pending int64

	first    timer.UnixMs // when the first one is due whose delivery is not on its way
	hasFirst bool
}

// NewCensus begins one that looks at scans entries of the index, and at no more than most where its
// files say too little about the rest.
func NewCensus(now timer.UnixMs, scans, most int) *census {
	return &census{now: now, left: scans, most: most}
}

// Expect announces the schedule of a partition, which may be nil. All come before the first Take.
func (c *census) Expect(s *timer.Schedule) {
	if s != nil {
		c.pending += s.Pending()
	}
}

// FirstDue returns when the first of all that were taken is due whose delivery is not on its way.
func (c *census) FirstDue() (due timer.UnixMs, ok bool) { return c.first, c.hasFirst }

// Take counts the schedule of one partition, which may be nil, into a histogram.
func (c *census) Take(s *timer.Schedule, h *Histogram) error {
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
	share := c.left
	if c.pending > int64(c.left) {
		share = int(float64(c.left) * float64(one.Pending) / float64(max(c.pending, one.Pending)))
	}
	c.pending = max(0, c.pending-one.Pending)
	scan := bucketScan{census: c, schedule: s, histogram: &one, uncounted: one.Pending}
	if next, ok := s.NextDue(); ok { // what is before it is on its way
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

// bucketScan counts one partition.
type bucketScan struct {
	census    *census
	schedule  *timer.Schedule
	histogram *Histogram
	next      entry.Key // the smallest one that was not looked at
	at        int       // bucket of the last entry
	uncounted int64
}

// scanChunk is how many entries are counted before the rest is weighed again.
const scanChunk = 50_000

// run counts up to share entries and estimates the rest. As long as most of the rest is not in the
// files of the index yet, it goes on: the index's memory holds less than ScanMax entries.
func (b *bucketScan) run(share int) error {
	for b.uncounted > 0 {
		limit := min(share, b.census.left)
		if limit <= 0 {
			sizes, all, err := b.sizes()
			if err != nil {
				return err
			}
			if all >= uint64(b.uncounted)*histogramEntryBytesMin || b.census.most <= 0 {
				b.estimate(sizes, all)
				return nil
			}
			limit = min(scanChunk, b.census.most)
		}
		seen, err := b.count(limit)
		if err != nil {
			return err
		}
		share -= seen
		b.census.left -= seen
		b.census.most -= seen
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
		for b.at < last && e.Due.Sub(b.census.now) > buckets[b.at].Within {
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

// end is reached when what is not counted is in the last bucket, if it is there at all: records
// come and go while others count.
func (b *bucketScan) end() {
	last := len(b.histogram.Buckets) - 1
	if b.at < last {
		b.histogram.Pending -= b.uncounted
	} else {
		b.histogram.Buckets[last].Pending += b.uncounted
	}
	b.uncounted = 0
}

// sizes returns how much of the index on disk each bucket has, of what was not counted.
func (b *bucketScan) sizes() (sizes []uint64, all uint64, err error) {
	buckets := b.histogram.Buckets
	sizes = make([]uint64, len(buckets))
	from := b.next
	for i := b.at; i < len(buckets); i++ {
		to := entry.FirstKeyAt(math.MaxInt64)
		if i < len(buckets)-1 {
			to = entry.FirstKeyAt(b.census.now.Add(buckets[i].Within) + 1)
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

// estimate spreads what was not counted over the buckets, as the index is spread on disk.
func (b *bucketScan) estimate(sizes []uint64, all uint64) {
	buckets := b.histogram.Buckets
	rest := b.uncounted
	for i := range sizes {
		share := rest // the last bucket has what rounding has left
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
