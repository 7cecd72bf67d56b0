package replication

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/batchorder"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/recordid"
)

// electingRemote stands for other Raft groups, whose next lookups fail.
type electingRemote struct {
	emptyRemote
	failures atomic.Int64
}

func (r *electingRemote) Lookup(context.Context, *recordid.Lookup) ([]*recordid.LookupResult, error) {
	if r.failures.Add(-1) >= 0 {
		return nil, partition.ErrNotLeader
	}
	return nil, nil
}

func (f *overlapFixture) pipeline(p *partition.Partition, b batch.Batch, o partition.AppendOptions) *progress.Ack {
	f.t.Helper()
	o.Origin, o.Pipeline = f.origin, true
	ack, err := p.Append(f.t.Context(), b, o)
	if err != nil || !f.origin.TakePipelined() || f.origin.TakePipelined() {
		f.t.Fatalf("the batch must count as pipelined once; the error is %v", err)
	}
	return ack
}

// timeOf advances the clock until the ack is done.
func (f *overlapFixture) timeOf(ack *progress.Ack) (took time.Duration, err error) {
	for synctest.Wait(); !ack.IsDone(); synctest.Wait() {
		if took > time.Minute {
			f.t.Fatal("the batch still waits")
		}
		f.clock.Advance(20 * time.Millisecond)
		took += 20 * time.Millisecond
	}
	_, err = ack.Result()
	return took, err
}

func TestBatchesWaitOnceForASiblingsLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, remote := startOverlapping(t, 2), &electingRemote{}
		topic, err := f.CreateTopic(TopicSpec{Name: "other", Partitions: 2, ReplicationFactor: -1}, false)
		if err != nil {
			t.Fatal(err)
		}
		p, other := f.parts[0], f.partitionsOf(topic)[0]
		partition.NewProbe(p).Siblings().SetRemote(remote)
		partition.NewProbe(other).Siblings().SetRemote(remote)
		const s, always = time.Second, 1 << 30
		for _, c := range []struct {
			name              string
			to                *partition.Partition
			failures          int64
			wait, least, most time.Duration
		}{
			{"an election", p, 100, 15 * s, s, 3 * s},
			{"a long outage", p, always, 15 * s, 4 * s, 5 * s},
			{"its next batch", p, always, 15 * s, 0, 0},
			{"its next topic", other, always, 15 * s, 0, 0},
			{"its end", p, 0, 15 * s, 0, s},
			{"a short timeout in the next outage", p, always, s, s, s},
			{"a long timeout in that outage", p, always, 15 * s, 3 * s, 4 * s},
		} {
			remote.failures.Store(c.failures)
			took, err := f.timeOf(f.pipeline(c.to, f.withIDs(c.name), partition.AppendOptions{LeaderWait: c.wait}))
			var want error
			if c.failures == always {
				want = partition.ErrNotEnoughReplicas
			}
			if took < c.least || took > c.most || !errors.Is(err, want) {
				t.Errorf("%s: the batch ends after %v with %v", c.name, took, err)
			}
		}
		f.origin = partition.NewOrigin()
		patient := partition.AppendOptions{LeaderWait: 15 * s}
		if took, _ := f.timeOf(f.pipeline(p, f.withIDs("a"), patient)); took > 0 {
			t.Errorf("a new connection waits %v in a topic's long outage", took)
		}
		f.origin = partition.NewOrigin()
		for _, failures := range []int64{0, 100} {
			remote.failures.Store(failures)
			if _, err := f.timeOf(f.pipeline(other, f.withIDs("a"), patient)); err != nil {
				t.Errorf("another connection does not wait for another topic's election: %v", err)
			}
		}
	})
}

// The connection's writer has not seen the first batch's error when the second one is ready.
func TestPipelinedRefusalIsNotOvertaken(t *testing.T) {
	f, remote := startOverlapping(t, 2), &electingRemote{}
	partition.NewProbe(f.parts[0]).Siblings().SetRemote(remote)
	remote.failures.Store(1)
	order := batchorder.New(func(error) bool { return true }, f.clock.Elapsed)
	for i, want := range []error{partition.ErrNotEnoughReplicas, batchorder.ErrOvertakes} {
		builder := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
		headers := []batch.Header{{Key: batch.HeaderScheduleCancel, Value: []byte("a")}}
		if err := builder.Append(batch.RecordFields{Headers: headers, Key: []byte{byte(i)}}); err != nil {
			t.Fatal(err)
		}
		b, err := builder.Build(nil)
		if err != nil {
			t.Fatal(err)
		}
		ack := f.pipeline(f.parts[0], b, partition.AppendOptions{Turn: order.Begin(batchorder.Librdkafka, 0, b)})
		<-ack.Done()
		if _, err := ack.Result(); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

// A single partition does not otherwise list a batch's schedule IDs.
func TestOnlyABatchWithARefusedIDIsHeldBack(t *testing.T) {
	n := startNode(t)
	order := batchorder.New(func(error) bool { return true }, n.clock.Elapsed)
	send := func(headers ...string) (batchorder.Turn, error) {
		defer n.idle()
		b := n.record("v", headers...)
		turn := order.Begin(batchorder.Librdkafka, 0, b)
		_, err := n.part().Append(t.Context(), b, partition.AppendOptions{Origin: partition.NewOrigin(), Turn: turn})
		return turn, err
	}
	for _, headers := range [][]string{nil, {"chronos-schedule-id=a", inAMinute}} {
		turn, err := send(headers...)
		if err != nil {
			t.Fatal(err)
		}
		turn.Failed(partition.ErrStorage)
	}
	for _, c := range []struct {
		headers []string
		want    error
	}{
		{[]string{"chronos-schedule-id=b", inAMinute}, nil},
		{[]string{"chronos-schedule-cancel=b"}, nil},
		{[]string{"chronos-schedule-cancel=a"}, batchorder.ErrOvertakes},
		{[]string{"chronos-schedule-id=a", "chronos-schedule-delay=2h"}, batchorder.ErrOvertakes},
	} {
		if _, err := send(c.headers...); !errors.Is(err, c.want) {
			t.Errorf("%v: got %v, want %v", c.headers, err, c.want)
		}
	}
}
