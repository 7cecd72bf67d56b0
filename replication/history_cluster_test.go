package replication_test

import (
	"context"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
)

func TestHistoryNamesThePartitionsOfADeadBroker(t *testing.T) {
	seeds.Long(t)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	all := startThreeBrokers(ctx, t)
	topic, err := all[0].m.CreateTopic(replication.TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: 1}, false)
	if err != nil {
		t.Fatal(err)
	}
	leader, p := all.awaitLeader(ctx, t, topic)
	const id = "not UTF-8: \xff"
	now := clock.ToMs(time.Now())
	b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
	err = b.Append(batch.RecordFields{TimestampMs: now, Headers: []batch.Header{
		{Key: batch.HeaderScheduleDelay, Value: []byte("1h")}, {Key: batch.HeaderScheduleID, Value: []byte(id)},
	}})
	raw, buildErr := b.Build(nil)
	if err != nil || buildErr != nil {
		t.Fatal(err, buildErr)
	}
	if _, err := p.Append(ctx, raw, partition.AppendOptions{}); err != nil {
		t.Fatal(err)
	}
	asked := all[int(leader.Node())%len(all)]
	query := func() pending.History {
		histories, err := asked.m.HistoryOf(ctx, pending.HistoryQuery{ID: id})
		if err != nil || len(histories) != 1 {
			t.Fatalf("the histories are %+v: %v", histories, err)
		}
		return histories[0]
	}
	awaitView(ctx, t, asked, func() bool { return len(query().Events) > 0 })
	if h := query(); len(h.Events) != 1 || len(h.Pending) != 1 || h.Pending[0].ID != id || len(h.Unavailable) > 0 {
		t.Errorf("the history is %+v", h)
	}
	leader.isDead.Store(true)
	if h := query(); len(h.Events) > 0 || len(h.Unavailable) != 1 || h.Unavailable[0].Cause == "" {
		t.Errorf("without the leader the history is %+v", h)
	}
}
