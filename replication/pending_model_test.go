package replication

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer"
)

// PendingModel compares the queries of a Manager with brute-force answers.
type PendingModel struct {
	Rand    *rand.Rand
	Now     timer.UnixMs
	Records []pending.Record // all of them, in the default order
}

// ModelTopics is more than the number of series in a timeline.
const ModelTopics = 8

// ModelRecord returns the key and the headers of a random record. Many are due at the same time.
func ModelRecord(r *rand.Rand) (key string, headers []string) {
	headers = []string{batch.HeaderScheduleDelay, strconv.Itoa(1+r.IntN(30)) + "h"}
	if r.IntN(2) == 0 {
		headers = append(headers, batch.HeaderScheduleID, fmt.Sprintf("%d-%d", r.IntN(3), r.IntN(20)))
	}
	if r.IntN(5) == 0 {
		headers = append(headers, batch.HeaderScheduleEvery, "7h", batch.HeaderScheduleCount, "3")
	}
	return strconv.Itoa(r.IntN(3)), headers
}

func (m PendingModel) filter() (f pending.Filter, want []pending.Record) {
	r := m.Rand
	f = pending.Filter{Partition: -1, Limit: 1 + r.IntN(40), ByDue: r.IntN(4) > 0, Recurring: r.IntN(3) == 0}
	switch r.IntN(4) {
	case 0:
		f.Topic, f.Partition = "m"+strconv.Itoa(r.IntN(ModelTopics)), r.Int32N(3)-1
	case 1:
		f.Allows = func(topic string) bool { return topic[len(topic)-1]%2 == 0 }
	}
	switch r.IntN(6) {
	case 0:
		f.Key = []byte("1")
	case 1:
		f.ID = "1-" + strconv.Itoa(r.IntN(20))
	case 2:
		f.IDPrefix = "2-"
	}
	if r.IntN(2) == 0 {
		f.DueFrom = m.Now.Add(time.Duration(r.IntN(20)) * time.Hour)
		f.DueTo = f.DueFrom.Add(time.Duration(1+r.IntN(20)) * time.Hour)
	}
	for _, one := range m.Records {
		if inScope(&f, &one) && (f.Partition < 0 || one.Partition == f.Partition) && (!f.Recurring || one.Every > 0) &&
			(f.Key == nil || string(one.Key) == "1") && (f.ID == "" || one.ID == f.ID) &&
			strings.HasPrefix(one.ID, f.IDPrefix) && (f.DueTo == 0 || f.DueFrom <= one.Due && one.Due < f.DueTo) {
			want = append(want, one)
		}
	}
	slices.SortStableFunc(want, func(a, b pending.Record) int {
		switch {
		case f.ByDue:
			return cmp.Compare(a.Due, b.Due)
		case f.IDPrefix != "":
			return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition), cmp.Compare(a.ID, b.ID))
		}
		return 0
	})
	return f, want
}

func inScope(f *pending.Filter, r *pending.Record) bool {
	return (f.Topic == "" || r.Topic == f.Topic) && (f.Allows == nil || f.Allows(r.Topic))
}

func (m PendingModel) timeline(f *pending.Filter, span pending.TimeRange) (want pending.Timeline) {
	counts := map[string][]int64{}
	for _, one := range m.Records {
		if !inScope(f, &one) {
			continue
		}
		want.Pending++
		want.FirstDue, want.LastDue = min(cmp.Or(want.FirstDue, one.Due), one.Due), max(want.LastDue, one.Due)
		switch bucket := int(int64(one.Due-span.From) / span.StepMs); {
		case one.Due < span.From:
			want.Before++
		case bucket >= span.Buckets:
			want.After++
		case counts[one.Topic] == nil:
			counts[one.Topic] = make([]int64, span.Buckets)
			fallthrough
		default:
			counts[one.Topic][bucket]++
		}
	}
	for topic, buckets := range counts {
		s := pending.Series{Topic: topic, Counts: buckets}
		for _, n := range buckets {
			s.Total += n
		}
		want.Series = append(want.Series, s)
	}
	slices.SortFunc(want.Series, func(a, b pending.Series) int {
		return cmp.Or(cmp.Compare(b.Total, a.Total), cmp.Compare(a.Topic, b.Topic))
	})
	for ; len(want.Series) > 7; want.Series = slices.Delete(want.Series, 7, 8) {
		want.Series[6].Total += want.Series[7].Total
		for i, n := range want.Series[7].Counts {
			want.Series[6].Counts[i] += n
		}
	}
	if len(want.Series) == 7 {
		want.Series[6].Topic = ""
	}
	return want
}

// Check asks for the list, the count and the timeline of one random filter. It repeats a request
// whose result is partial, because a busy machine can make a broker slow.
func (m PendingModel) Check(ctx context.Context, t *testing.T, n *Manager) {
	t.Helper()
	f, want := m.filter()
	var got []pending.Record
	for isDone := false; !isDone; {
		page, err := n.BrowsePending(ctx, f)
		if err != nil || len(page.Records) > f.Limit || len(got) > len(want) {
			t.Fatalf("%+v: %+v, %v", f, page, err)
		}
		if page.Unreachable == nil {
			got, f.Cursor, isDone = append(got, page.Records...), page.Next, page.Next == ""
		}
	}
	if !slices.Equal(positions(got), positions(want)) {
		t.Fatalf("%+v: listed\n%v, want\n%v", f, positions(got), positions(want))
	}
	matches, err := n.MatchPending(ctx, f)
	for matches.Unreachable != nil {
		matches, err = n.MatchPending(ctx, f)
	}
	if err != nil || matches.Matched != int64(len(want)) || matches.Next != "" {
		t.Fatalf("%+v: counted %+v, %v; want %d", f, matches, err, len(want))
	}
	span := pending.TimeRange{From: max(f.DueFrom, m.Now), StepMs: 1_800_000, Buckets: 1 + m.Rand.IntN(60)}
	timeline, err := n.PendingTimeline(ctx, f.Topic, f.Allows, span)
	for timeline.Unreachable != nil {
		timeline, err = n.PendingTimeline(ctx, f.Topic, f.Allows, span)
	}
	if len(timeline.Series) == 0 {
		timeline.Series = nil
	}
	if want := m.timeline(&f, span); err != nil || !reflect.DeepEqual(timeline, want) {
		t.Fatalf("%+v, %+v: got\n%+v, %v; want\n%+v", f, span, timeline, err, want)
	}
}

func TestPendingQueriesMatchTheModel(t *testing.T) {
	testenv.Slow(t)
	for seed := range uint64(3) {
		n, r := startNode(t), rand.New(rand.NewPCG(seed, 0))
		for i := range ModelTopics {
			spec := TopicSpec{Name: fmt.Sprint("m", i), Partitions: 2, ReplicationFactor: -1}
			if _, err := n.CreateTopic(spec, false); err != nil {
				t.Fatal(err)
			}
		}
		anyPartition := func() *partition.Partition {
			p, err := n.Partition(n.Image().Topic(fmt.Sprint("m", r.IntN(ModelTopics))).ID, r.Int32N(2))
			if err != nil {
				t.Fatal(err)
			}
			return p
		}
		for range 10 {
			for range 40 {
				key, headers := ModelRecord(r)
				n.send(anyPartition(), key, "v", headers...)
				n.idle()
			}
			all := n.list(pending.Filter{Partition: -1}, pending.LimitMax)
			n.execute(pending.Cancel, all[r.IntN(len(all))], 0)
			n.execute(pending.Move, all[r.IntN(len(all))], clock.ToMs(n.clock.Now()).Add(40*time.Hour))
			n.advance(time.Duration(r.IntN(3)) * time.Hour)
			[]func(){n.restart, n.powerCut, n.idle, n.idle}[r.IntN(4)]()
			n.idle()
			m := PendingModel{r, clock.ToMs(n.clock.Now()), n.list(pending.Filter{Partition: -1}, pending.LimitMax)}
			for range 15 {
				m.Check(t.Context(), t, n.Manager)
			}
		}
	}
}

// TestACountHasBoundedPages exhausts the read limit of a page with series, each of which needs a lookup.
func TestACountHasBoundedPages(t *testing.T) {
	n := startNode(t)
	for first := 0; first < 10_500; first += 500 {
		now := clock.ToMs(n.clock.Now())
		b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now, ProducerID: -1, ProducerEpoch: -1, BaseSequence: -1})
		for i := range 500 {
			if err := b.Append(batch.RecordFields{TimestampMs: now, Value: []byte("v"), Headers: []batch.Header{
				{Key: batch.HeaderScheduleDelay, Value: []byte("10h")},
				{Key: batch.HeaderScheduleEvery, Value: []byte("10h")},
				{Key: batch.HeaderScheduleID, Value: fmt.Append(nil, "s", first+i)},
			}}); err != nil {
				t.Fatal(err)
			}
		}
		raw, err := b.Build(nil)
		if err != nil {
			t.Fatal(err)
		}
		n.append(raw)
		n.idle()
	}
	f := pending.Filter{Partition: -1, IDPrefix: "s", Limit: 10, ByDue: true}
	first, err := n.MatchPending(t.Context(), f)
	f.Cursor = first.Next
	second, secondErr := n.MatchPending(t.Context(), f)
	if err != nil || secondErr != nil || first.Matched != 10_000 || second.Matched != 500 || second.Next != "" {
		t.Fatalf("counted %+v, %v, and then %+v, %v", first, err, second, secondErr)
	}
	if _, err := n.BrowsePending(t.Context(), f); !errors.Is(err, pending.ErrBadCursor) {
		t.Errorf("the cursor of another order gives %v", err)
	}
}

// TestATimelineSetsPausedRecordsAside checks that also after the runs that they skip, and after a start.
func TestATimelineSetsPausedRecordsAside(t *testing.T) {
	n := startNode(t)
	for range 2 {
		n.send(n.part(), "k", "v", batch.HeaderScheduleEvery, "1h", batch.HeaderScheduleDelay, "1h")
		n.idle()
	}
	first := func() pending.Record { return n.list(pending.Filter{Partition: -1}, 10)[0] }
	check := func(paused, shown int64) {
		t.Helper()
		span := pending.TimeRange{From: clock.ToMs(n.clock.Now()), StepMs: 86_400_000, Buckets: 1}
		got, err := n.PendingTimeline(t.Context(), "", nil, span)
		if err != nil || got.IsEstimated || got.Paused != paused || got.After != paused || got.Pending != paused+shown {
			t.Fatalf("%+v, %v; want %d paused and %d shown", got, err, paused, shown)
		}
	}
	n.execute(pending.PauseRecord, first(), 0)
	for _, event := range []func(){n.idle, func() { n.advance(90 * time.Minute) }, n.restart, n.powerCut} {
		event()
		n.idle()
		check(1, 1)
	}
	n.execute(pending.Cancel, first(), 0)
	check(0, 1)
}

// TestNextRunsComeTrue compares the predicted runs with those that follow, also after a move.
func TestNextRunsComeTrue(t *testing.T) {
	for _, headers := range [][]string{
		{batch.HeaderScheduleEvery, "1h", batch.HeaderScheduleDelay, "1h", batch.HeaderScheduleCount, "4"},
		{batch.HeaderScheduleCron, "0 */2 * * *", batch.HeaderScheduleJitter, "10m", batch.HeaderScheduleCount, "5"},
	} {
		for _, move := range []time.Duration{0, -time.Second, 150 * time.Minute} {
			for movedRun := range 2 {
				n := startNode(t)
				n.send(n.part(), "k", "v", headers...)
				n.idle()
				var predicted, happened []timer.UnixMs
				for run := 0; len(n.list(pending.Filter{Partition: -1}, 1)) > 0; run++ {
					next := n.list(pending.Filter{Partition: -1}, 1)[0]
					if run == movedRun {
						n.execute(pending.Move, next, next.Due.Add(move))
						next = n.list(pending.Filter{Partition: -1}, 1)[0]
						predicted, happened = next.NextRuns(clock.ToMs(n.clock.Now())), nil
					}
					happened = append(happened, next.Due)
					n.advance(next.Due.Time().Sub(n.clock.Now()))
				}
				if len(predicted) < 3 || !slices.Equal(predicted, happened) {
					t.Errorf("%q, run %d moved by %v: predicted %v, got %v", headers, movedRun, move, predicted, happened)
				}
			}
		}
	}
}
