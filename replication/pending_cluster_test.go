package replication_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// fillModel creates the model's topics with random records. Each partition has a single replica, so
// its leader is known and never changes.
func (all *threeBrokers) fillModel(ctx context.Context, t *testing.T) replication.PendingModel {
	t.Helper()
	m := replication.PendingModel{Rand: rand.New(rand.NewPCG(1, 0)), Now: clock.ToMs(time.Now())}
	for i := range replication.ModelTopics {
		topic, err := all[0].m.CreateTopic(
			replication.TopicSpec{Name: fmt.Sprint("m", i), Partitions: 2, ReplicationFactor: 1}, false)
		if err != nil {
			t.Fatal(err)
		}
		for index := range int32(2) {
			var p *partition.Partition
			awaitView(ctx, t, all[0], func() bool {
				return slices.ContainsFunc(all[:], func(b *peerBroker) bool {
					p, err = b.LeaderPartition(topic.ID, index)
					return err == nil
				})
			})
			for range 1 + m.Rand.IntN(20) {
				key, headers := replication.ModelRecord(m.Rand)
				f := batch.RecordFields{TimestampMs: m.Now, Key: []byte(key)}
				for pair := range slices.Chunk(headers, 2) {
					if pair[0] == batch.HeaderScheduleID { // A replacement in another partition would take time.
						pair[1] += strings.Repeat("x", int(index))
					}
					f.Headers = append(f.Headers, batch.Header{Key: pair[0], Value: []byte(pair[1])})
				}
				b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: m.Now}.NoProducer())
				appendErr := b.Append(f)
				raw, buildErr := b.Build(nil)
				var ack *progress.Ack
				awaitView(ctx, t, all[0], func() bool { // An ID also needs the leader of the new topic's other partition.
					ack, err = p.Append(ctx, slices.Clone(raw), partition.AppendOptions{AllReplicas: true})
					return !errors.Is(err, partition.ErrNotEnoughReplicas)
				})
				if err := errors.Join(appendErr, buildErr, err); err != nil {
					t.Fatal(err)
				}
				<-ack.Done()
			}
		}
	}
	awaitView(ctx, t, all[0], func() bool {
		var err error
		page, listErr := all[0].m.ListPending(ctx, pending.Filter{Partition: -1, Limit: 1000, ForCommand: true})
		m.Records, err = page.Records, listErr
		return err == nil && all[1].Sync(ctx) == nil && all[2].Sync(ctx) == nil
	})
	return m
}

// TestPendingQueriesSpanTheCluster checks the model through every broker. It then isolates one.
func TestPendingQueriesSpanTheCluster(t *testing.T) {
	seeds.Long(t)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	all := startThreeBrokers(ctx, t)
	m := all.fillModel(ctx, t)
	for i := range 45 {
		m.Check(ctx, t, all[i%3].m)
	}
	asked, lost := all[0], all[2]
	left := int64(0)
	for _, r := range m.Records {
		if asked.View().LeaderOf(asked.m.Image().Topic(r.Topic), r.Partition).Node != lost.Node() {
			left++
		}
	}
	if left == 0 || left == int64(len(m.Records)) {
		t.Fatalf("the other brokers have %d of %d records", left, len(m.Records))
	}
	f := pending.Filter{Partition: -1, Limit: 1000, ByDue: true}
	wantPartial := func() {
		t.Helper()
		awaitView(ctx, t, asked, func() bool { // On a busy machine, another broker may be slow too.
			page, listErr := asked.m.BrowsePending(ctx, f)
			matches, matchErr := asked.m.MatchPending(ctx, f)
			timeline, err := asked.m.PendingTimeline(ctx, "", nil, pending.TimeRange{StepMs: 1, Buckets: 1})
			unreachable := slices.Concat(page.Unreachable, matches.Unreachable, timeline.Unreachable)
			if err := errors.Join(listErr, matchErr, err); err != nil || len(unreachable) < 3 {
				t.Fatalf("the unreachable brokers are %v: %v", unreachable, err)
			}
			isOnlyLost := slices.Equal(unreachable, []int32{3, 3, 3})
			if isOnlyLost && (int64(len(page.Records)) != left || matches.Matched != left || timeline.Pending != left) {
				t.Fatalf("listed %d, counted %+v and %+v; want %d", len(page.Records), matches, timeline, left)
			}
			return isOnlyLost
		})
	}

	lost.isDead.Store(true)
	wantPartial()
}
