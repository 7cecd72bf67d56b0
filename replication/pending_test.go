package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/pending"
)

func ids(all []pending.Record) (out []string) {
	for _, r := range all {
		out = append(out, r.ID)
	}
	return out
}

// TestPendingIsListedByPrefix lists by ID prefix with various page sizes, after records were
// replaced, cancelled and moved.
func TestPendingIsListedByPrefix(t *testing.T) {
	n := startNode(t)
	delays := map[string]int{
		"a": 1, "ab": 9, "ab\x00": 3, "ab\xff": 4, "ab\xff\xff": 2, "abc": 7, "abd": 6, "ac": 5, "b": 8, "\xff": 10,
	}
	for id, seconds := range delays {
		n.send(n.part(), "k", "v", batch.HeaderScheduleDelay, strconv.Itoa(seconds)+"h",
			batch.HeaderScheduleID, id)
	}
	n.send(n.part(), "k", "no id", batch.HeaderScheduleDelay, "1h")
	n.send(n.part(), "k", "again", batch.HeaderScheduleDelay, "20h", batch.HeaderScheduleID, "abd")
	n.send(n.part(), "k", "gone", batch.HeaderScheduleCancel, "abc")
	n.idle()
	now := clock.ToMs(n.clock.Now())
	moved := n.list(pending.Filter{Partition: -1, ID: "ab\x00"}, 1)
	n.execute(pending.Move, moved[0], now.Add(30*time.Hour))
	n.powerCut()
	for _, c := range []struct {
		prefix string
		from   time.Duration
		to     time.Duration
		want   []string
	}{
		{"ab", 0, 0, []string{"ab", "ab\x00", "abd", "ab\xff", "ab\xff\xff"}},
		{"ab\xff", 0, 0, []string{"ab\xff", "ab\xff\xff"}},
		{"abc", 0, 0, nil},
		{"\xff", 0, 0, []string{"\xff"}},
		{"ab", 3 * time.Hour, 20 * time.Hour, []string{"ab", "ab\xff"}},
		{"ab", 0, 3 * time.Hour, []string{"ab\xff\xff"}},
	} {
		f := pending.Filter{Partition: -1, IDPrefix: c.prefix}
		if c.from > 0 {
			f.DueFrom = now.Add(c.from)
		}
		if c.to > 0 {
			f.DueTo = now.Add(c.to)
		}
		for _, limit := range []int{1, 2, 3, 1000} {
			if got := ids(n.list(f, limit)); !slices.Equal(got, c.want) {
				t.Errorf("%q from %v to %v in pages of %d: %q, want %q", c.prefix, c.from, c.to, limit, got, c.want)
			}
		}
	}
	byID := pending.Filter{Partition: -1, IDPrefix: "ab", Limit: 1}
	byDue := pending.Filter{Partition: -1, Limit: 1}
	var err1, err2 error
	_, byDue.Cursor, err1 = unpack(n.ListPending(context.Background(), byID))
	_, byID.Cursor, err2 = unpack(n.ListPending(context.Background(), byDue))
	if err1 != nil || err2 == nil || byDue.Cursor == "" {
		t.Fatalf("%v; a cursor of another list: %v", err1, err2)
	}
	both := pending.Filter{Partition: -1, IDPrefix: "ab", ID: "ab", Limit: 1}
	if _, err := n.ListPending(context.Background(), both); !errors.Is(err, pending.ErrBadFilter) {
		t.Fatalf("an id and a prefix: %v", err)
	}
}

// stageSpread stages records whose due times are evenly spaced.
func (n *node) stageSpread(records int, apart time.Duration) {
	n.t.Helper()
	for i := 0; i < records; {
		var recs []rec
		for ; i < records && len(recs) < 1000; i++ {
			recs = append(recs, rec{"v" + strconv.Itoa(i), new(int((time.Minute + time.Duration(i)*apart).Milliseconds()))})
		}
		n.append(n.batch(-1, -1, recs...))
		n.idle()
	}
}

// TestOnePageFindsARareKey has more records than a page reads one by one.
func TestOnePageFindsARareKey(t *testing.T) {
	n := startNode(t)
	n.stageSpread(10_500, time.Millisecond)
	for _, delay := range []string{"10h", "11h", "12h"} {
		n.send(n.part(), "needle", "v", batch.HeaderScheduleDelay, delay, batch.HeaderScheduleID, delay)
		n.idle()
	}
	f := pending.Filter{Partition: -1, Key: []byte("needle"), Limit: 10}
	all := n.list(f, 10)
	n.execute(pending.Cancel, all[1], 0)
	n.execute(pending.Move, all[2], all[0].Due-1)
	for _, f.ByDue = range []bool{true, false} {
		page, next, err := unpack(n.ListPending(t.Context(), f))
		if got := strings.Join(ids(page), " "); err != nil || got != "12h 10h" || next != "" {
			t.Fatalf("found %q, cursor %q, %v", got, next, err)
		}
	}
	if m, err := n.MatchPending(t.Context(), f); err != nil || m.Matched != 2 || m.Next != "" {
		t.Fatalf("counted %+v, %v", m, err)
	}
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	_, err1 := n.ListPending(ended, f)
	_, err2 := n.CountPending(ended, "")
	_, err3 := n.PendingHistogram(ended, "", nil, 0)
	for i, err := range []error{err1, err2, err3} {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("call %d ignores the cancelled context: %v", i+1, err)
		}
	}
}

// TestAPageReadsBoundedBytes checks that large records end a page early.
func TestAPageReadsBoundedBytes(t *testing.T) {
	seeds.Long(t)
	const records, bytes = 80, 1_000_000
	n := startNode(t)
	n.set(metadata.ConfigInternalSegmentBytes, "100000000")
	for range records {
		n.append(n.batch(-1, -1, rec{strings.Repeat("x", bytes), new(60_000)}))
	}
	n.idle()
	page, next, err := unpack(n.ListPending(t.Context(), pending.Filter{Partition: -1, Limit: records}))
	if want := 64<<20/bytes + 1; err != nil || len(page) != want || next == "" {
		t.Fatalf("%d records, want %d; cursor %q, %v", len(page), want, next, err)
	}
}

// TestNextDueIsExact checks that the index is consulted when the schedule has only a lower bound.
func TestNextDueIsExact(t *testing.T) {
	n := startNode(t)
	now := clock.ToMs(n.clock.Now())
	for i := 1; i <= 3; i++ {
		n.send(n.part(), "k", "v", batch.HeaderScheduleDelay, strconv.Itoa(i)+"h",
			batch.HeaderScheduleID, fmt.Sprint(i))
	}
	n.idle()
	check := func(want time.Duration) {
		t.Helper()
		counts, err := n.CountPending(context.Background(), "t")
		listed := n.list(pending.Filter{Partition: -1}, 10)
		if err != nil || counts[0].NextDue != now.Add(want) || listed[0].Due != now.Add(want) {
			t.Fatalf("counted %+v, %v; listed %v; want %v", counts, err, listed[0].Due, now.Add(want))
		}
		if m := n.Metrics(); !m.HasNextDue || m.NextDue != now.Add(want) {
			t.Fatalf("metrics say %v", m.NextDue)
		}
	}
	check(time.Hour)
	n.send(n.part(), "k", "v", batch.HeaderScheduleCancel, "1")
	n.idle()
	if bound, _ := n.part().Schedule().NextDue(); bound != now.Add(time.Hour) {
		t.Fatalf("the bound is exact: %v; the test shows nothing", bound)
	}
	check(2 * time.Hour)
	n.powerCut()
	check(2 * time.Hour)
	n.execute(pending.Cancel, n.list(pending.Filter{Partition: -1}, 10)[0], 0)
	check(3 * time.Hour)
}

// TestHistogramEstimatesTheRest checks that the earliest records are counted exactly, and the
// others are estimated from the sample.
func TestHistogramEstimatesTheRest(t *testing.T) {
	n := startNode(t)
	const records = 40_000
	n.stageSpread(records, 4*time.Minute) // over 111 days
	if err := n.index.Flush(); err != nil {
		t.Fatal(err)
	}
	now := clock.ToMs(n.clock.Now())
	got, err := pending.CountByDue(context.Background(), n, "t", now, 1000)
	if err != nil || got.Estimated != records-1000 || got.Pending != records {
		t.Fatalf("%+v, %v", got, err)
	}
	exact, err := pending.CountByDue(context.Background(), n, "", now, pending.ScanMax)
	if err != nil || exact.Estimated != 0 {
		t.Fatalf("%+v, %v", exact, err)
	}
	sum := int64(0)
	for i, b := range got.Buckets {
		sum += b.Pending
		off := b.Pending - exact.Buckets[i].Pending
		if max(off, -off) > records/10 {
			t.Errorf("within %v: %d, which is %d", b.Within, b.Pending, exact.Buckets[i].Pending)
		}
		if counted := b.Pending - b.Estimated; counted > exact.Buckets[i].Pending {
			t.Errorf("within %v: %d counted of %d", b.Within, counted, exact.Buckets[i].Pending)
		}
	}
	if sum != records {
		t.Errorf("the buckets have %d: %+v", sum, got)
	}
	// A small partition must not reserve scan budget that a large partition needs.
	if _, err := n.CreateTopic(TopicSpec{Name: "a", Partitions: 1, ReplicationFactor: -1}, false); err != nil {
		t.Fatal(err)
	}
	p, err := n.Partition(n.Image().Topic("a").ID, 0)
	if err != nil {
		t.Fatal(err)
	}
	n.send(p, "k", "v", batch.HeaderScheduleDelay, "1h")
	n.idle()
	all, err := pending.CountByDue(context.Background(), n, "", now, records+1)
	if err != nil || all.Pending != records+1 || all.Estimated != 0 {
		t.Fatalf("%+v, %v", all, err)
	}
	if due := n.Metrics().Topics[0].Due; due.Pending != records {
		t.Errorf("%+v", due)
	}
	m := n.Metrics()
	if due := m.Topics[0].Due; due.Pending != records || m.IndexBytes < records {
		t.Errorf("metrics: %+v, index of %d bytes", due, m.IndexBytes)
	}
}
