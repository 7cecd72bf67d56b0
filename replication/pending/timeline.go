package pending

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/dues"
	"github.com/chronosdb/chronosdb/timer/entry"
)

const (
	// BucketsMax bounds the buckets of a timeline.
	BucketsMax = 240
	// TimeMax bounds the start and the step of a timeline, so that its end cannot overflow.
	TimeMax = 1 << 48
	// seriesMax is the number of topics that have their own series in a timeline.
	seriesMax = 6
	// candidatesMax is the number of series that a leader offers. The topics that are largest in the
	// cluster are usually among them, which saves a second request.
	candidatesMax = 4 * seriesMax
	// pausedTimeout bounds the search for paused records in the first timelines after a start.
	pausedTimeout = 2 * time.Second
)

// TimeRange is a number of consecutive buckets of equal length.
type TimeRange struct {
	From    timer.UnixMs `json:"From"`
	StepMs  int64        `json:"StepMs"`
	Buckets int          `json:"Buckets"`
}

// Timeline counts pending records by topic and due time.
type Timeline struct {
	Pending       int64 // the exact total
	Before, After int64 // the records that are due outside of the range
	// Paused counts the paused records. They have no next run, so they are part of After.
	Paused      int64
	IsEstimated bool
	// FirstDue and LastDue span all records, also outside of the range. FirstDue passes over paused
	// records. Both are 0 without others.
	FirstDue, LastDue timer.UnixMs
	// Series has the topics with the most records in the range, largest first. If other topics have
	// records in the range, a series without a topic follows.
	Series []Series
	Gaps
}

// Series is the number of a topic's records in each bucket.
type Series struct {
	Topic  string  `json:"Topic"`
	Total  int64   `json:"Total"`
	Counts []int64 `json:"Counts"`
}

func (s *Series) add(o Series) {
	s.Total += o.Total
	for i := range min(len(s.Counts), len(o.Counts)) { // o may come from another broker.
		s.Counts[i] += o.Counts[i]
	}
}

func largestFirst(a, b Series) int {
	return cmp.Or(cmp.Compare(b.Total, a.Total), strings.Compare(a.Topic, b.Topic))
}

// timelineRequest asks a node for its part of a timeline.
type timelineRequest struct {
	Range TimeRange `json:"Range"`
	// Topics names the topics that need a series. If it is empty, the node chooses its largest.
	Topics []string `json:"Topics,omitempty"`
}

// timelinePart is the part of a timeline that one node's partitions contribute.
type timelinePart struct {
	Before      int64            `json:"Before"`
	After       int64            `json:"After"`
	Paused      int64            `json:"Paused,omitempty"`
	IsEstimated bool             `json:"IsEstimated"`
	FirstDue    timer.UnixMs     `json:"FirstDue"`
	LastDue     timer.UnixMs     `json:"LastDue"`
	Series      []Series         `json:"Series"`
	Rest        Series           `json:"Rest"`
	RestTotals  map[string]int64 `json:"RestTotals"` // the totals of the topics in Rest
	IsLagging   bool             `json:"Lagging,omitempty"`
}

func (r TimeRange) edges() ([]timer.UnixMs, error) {
	if r.Buckets < 1 || r.Buckets > BucketsMax || r.StepMs < 1 || r.StepMs > TimeMax ||
		r.From < -TimeMax || r.From > TimeMax {
		return nil, fmt.Errorf("%w: %d buckets of %d ms from %d are out of range", ErrBadFilter,
			r.Buckets, r.StepMs, r.From)
	}
	edges := make([]timer.UnixMs, r.Buckets+1)
	for i := range edges {
		edges[i] = r.From + timer.UnixMs(int64(i)*r.StepMs)
	}
	return edges, nil
}

func (q timelineRequest) count(ctx context.Context, n Node) (timelinePart, error) {
	t := timelinePart{FirstDue: entry.Never, LastDue: dues.Earliest, RestTotals: map[string]int64{}}
	edges, err := q.Range.edges()
	if err != nil {
		return t, err
	}
	parts, lagging, err := updatedPartitions(ctx, n, "", -1)
	if err != nil {
		return t, err
	}
	plan, tally := planRange(ctx, schedulesOf(parts), edges), dues.NewTally(edges)
	pausedCtx, cancel := context.WithTimeout(ctx, pausedTimeout)
	defer cancel()
	t.Rest.Counts = make([]int64, q.Range.Buckets)
	for i, part := range parts {
		if err := ctx.Err(); err != nil {
			return t, err
		}
		err := cmp.Or(plan.count(part.Schedule(), &tally), t.span(part),
			t.setPausedAside(pausedCtx, part, edges, tally.Counts))
		if err != nil {
			return t, part.ScheduleError(err)
		}
		if i+1 == len(parts) || parts[i+1].Topic() != part.Topic() {
			t.addTopic(part.Topic(), tally.Counts, q.Topics)
			clear(tally.Counts)
		}
	}
	t.IsEstimated, t.IsLagging = t.IsEstimated || slices.Max(tally.Estimated) > 0, len(lagging) > 0
	return t, nil
}

// setPausedAside moves a partition's paused records from the slots of the runs that they skip to
// the last slot.
func (t *timelinePart) setPausedAside(
	ctx context.Context, part *partition.Partition, edges []timer.UnixMs, slots []int64,
) error {
	paused, isComplete, err := part.Schedule().Summary().Paused(ctx)
	for _, due := range paused {
		if slot, _ := slices.BinarySearch(edges, due+1); slots[slot] > 0 { // An estimate may lack it.
			slots[slot]--
			slots[len(edges)]++
			t.Paused++
		}
	}
	t.IsEstimated = t.IsEstimated || !isComplete
	return err
}

// span extends FirstDue and LastDue to a partition's records.
func (t *timelinePart) span(part *partition.Partition) error {
	first, err := part.Schedule().FirstRun()
	if first == 0 {
		return err
	}
	last, err := part.Schedule().Summary().Last()
	t.FirstDue, t.LastDue = min(t.FirstDue, first), max(t.LastDue, first, last)
	return err
}

// addTopic adds the slots of a topic's tally.
func (t *timelinePart) addTopic(topic string, slots []int64, wanted []string) {
	s := Series{Topic: topic, Counts: slots[1 : len(slots)-1]}
	t.Before, t.After = t.Before+slots[0], t.After+slots[len(slots)-1]
	for _, n := range s.Counts {
		s.Total += n
	}
	if s.Total == 0 {
		return
	}
	at, _ := slices.BinarySearchFunc(t.Series, s, largestFirst)
	if at < candidatesMax && (len(wanted) == 0 || slices.Contains(wanted, topic)) {
		s.Counts = slices.Clone(s.Counts)
		t.Series = slices.Insert(t.Series, at, s)
		if len(t.Series) <= candidatesMax {
			return
		}
		s, t.Series = t.Series[candidatesMax], t.Series[:candidatesMax]
	}
	t.Rest.add(s)
	t.RestTotals[s.Topic] = s.Total
}

// largestTopics returns the topics that get a series. isComplete is false if a part lacks the
// series of one of them.
func largestTopics(parts []timelinePart) (topics []string, isComplete bool) {
	totals := map[string]int64{}
	for _, part := range parts {
		for _, s := range part.Series {
			totals[s.Topic] += s.Total
		}
		for topic, total := range part.RestTotals {
			totals[topic] += total
		}
	}
	var largest []Series
	for topic, total := range totals {
		s := Series{Topic: topic, Total: total}
		at, _ := slices.BinarySearchFunc(largest, s, largestFirst)
		largest = slices.Insert(largest, at, s)
		largest = largest[:min(len(largest), seriesMax)]
	}
	isComplete = true
	for _, s := range largest {
		topics = append(topics, s.Topic)
		for _, part := range parts {
			isComplete = isComplete && part.RestTotals[s.Topic] == 0
		}
	}
	return topics, isComplete
}

// mergeTimeline adds up the parts. Each of the topics gets its own series.
func mergeTimeline(r TimeRange, parts []timelinePart, topics []string) Timeline {
	if len(parts) == 0 {
		return Timeline{}
	}
	t := Timeline{FirstDue: entry.Never, LastDue: dues.Earliest}
	for _, topic := range append(slices.Clone(topics), "") {
		t.Series = append(t.Series, Series{Topic: topic, Counts: make([]int64, r.Buckets)})
	}
	for _, part := range parts {
		t.Before, t.After, t.Paused = t.Before+part.Before, t.After+part.After, t.Paused+part.Paused
		t.FirstDue, t.LastDue = min(t.FirstDue, part.FirstDue), max(t.LastDue, part.LastDue)
		t.IsEstimated = t.IsEstimated || part.IsEstimated
		for _, s := range append(part.Series, part.Rest) {
			at := slices.Index(topics, s.Topic)
			if at < 0 {
				at = len(topics)
			}
			t.Series[at].add(s)
			t.Pending += s.Total
		}
	}
	t.Pending += t.Before + t.After
	if t.FirstDue == entry.Never {
		t.FirstDue, t.LastDue = 0, 0
	}
	slices.SortFunc(t.Series[:len(topics)], largestFirst)
	t.Series = slices.DeleteFunc(t.Series, func(s Series) bool { return s.Total == 0 })
	return t
}
