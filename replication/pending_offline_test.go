package replication

import (
	"errors"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
)

func TestEveryOperationReportsAnOfflinePartition(t *testing.T) {
	n, ctx := startNode(t), t.Context()
	topic, err := n.CreateTopic(TopicSpec{Name: "bills", Partitions: 2, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	parts := n.partitionsOf(topic)
	for _, p := range parts {
		n.scheduleMany(p, 1)
	}
	n.idle()
	takeOffline(parts[1])
	for _, c := range []struct {
		topic   string
		allows  pending.TopicFilter
		records int
		offline []string
	}{
		{"bills", nil, 1, []string{"bills-1"}},
		{"", nil, 1, []string{"bills-1"}},
		{"t", nil, 0, nil},
		{"", func(name string) bool { return name == "t" }, 0, nil},
	} {
		want := func(operation string, records int, gaps pending.Gaps, err error) {
			if err != nil || records != c.records || !slices.Equal(gaps.Offline, c.offline) {
				t.Errorf("the %s of %q has %d records and the gaps %v: %v", operation, c.topic, records, gaps, err)
			}
		}
		f := pending.Filter{Topic: c.topic, Partition: -1, Limit: 10, Allows: c.allows}
		page, err := n.ListPending(ctx, f)
		want("list", len(page.Records), page.Gaps, err)
		page, err = n.BrowsePending(ctx, f)
		want("page", len(page.Records), page.Gaps, err)
		matches, err := n.MatchPending(ctx, f)
		want("match", int(matches.Matched), matches.Gaps, err)
		counts, gaps, err := n.CountAllowedPending(ctx, c.topic, c.allows)
		want("count", len(counts), gaps, err)
		h, err := n.PendingHistogram(ctx, c.topic, c.allows, 0)
		want("histogram", int(h.Pending), h.Gaps, err)
		line, err := n.PendingTimeline(ctx, c.topic, c.allows, pending.TimeRange{StepMs: 1, Buckets: 1})
		want("timeline", int(line.Pending), line.Gaps, err)
	}
	if _, err := n.CountPending(ctx, "bills"); !errors.Is(err, pending.ErrUnavailable) {
		t.Errorf("a count without gaps gives %v", err)
	}
	if all, err := n.HistoryOf(ctx, pending.HistoryQuery{ID: "a"}); err != nil || len(all[0].Unavailable) != 1 {
		t.Errorf("the history is %+v: %v", all, err)
	}
	if err := n.PauseTopic(ctx, "bills", true); !errors.Is(err, partition.ErrOffline) || !parts[0].IsPaused() {
		t.Errorf("the pause gives %v, and must still reach the other partition", err)
	}
}
