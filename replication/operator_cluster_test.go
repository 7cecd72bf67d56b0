package replication_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// threeBrokers is an in-memory cluster. Index i holds node ID i+1.
type threeBrokers [3]*peerBroker

type peerBroker struct {
	*cluster.Broker
	all  *threeBrokers
	m    *replication.Manager
	disk *vfs.Faulty
	// diesAtResponse permanently isolates the broker when it sends the response that a command is
	// done.
	diesAtResponse, isDead atomic.Bool
}

func addrOf(node int32) string { return fmt.Sprintf("broker-%d.test:9093", node) }

// Send implements cluster.Network.
func (b *peerBroker) Send(addr string, _ bool, parts [][]byte, written func()) {
	frame := bytes.Join(parts, nil)
	if written != nil {
		written()
	}
	if b.diesAtResponse.Load() && bytes.Contains(frame, []byte(`"Done":true`)) {
		b.isDead.Store(true)
	}
	for _, to := range b.all {
		if addrOf(to.Node()) == addr && !b.isDead.Load() && !to.isDead.Load() {
			_ = to.Receive(frame) // A rejected frame counts as lost.
		}
	}
}

func startThreeBrokers(ctx context.Context, t *testing.T) *threeBrokers {
	t.Helper()
	all, peers := &threeBrokers{}, map[int32]string{1: addrOf(1), 2: addrOf(2), 3: addrOf(3)}
	for node, addr := range peers {
		b := &peerBroker{all: all, disk: vfs.NewFaulty(vfs.NewCrash(1))}
		b.Broker = cluster.New(cluster.Options{
			Node: node, PeerAddr: addr, ClientAddr: addr, Peers: peers, Network: b, Clock: clock.Real(), Logger: zap.NewNop(),
		})
		all[node-1] = b
	}
	var starts sync.WaitGroup
	var errs [len(all)]error
	for i, b := range all {
		starts.Go(func() {
			b.m, errs[i] = replication.OpenContext(ctx, replication.Options{
				Broker: b.Broker, NodeID: b.Node(), DataDir: "/data", FS: b.disk, Clock: clock.Real(),
				JournalBytes: 8 * 64 << 10,
			})
			if errs[i] == nil {
				t.Cleanup(func() { _ = b.m.Close() })
				errs[i] = b.AwaitReady(ctx)
				b.Serve()
			}
		})
	}
	starts.Wait()
	if errors.Join(errs[:]...) != nil {
		t.Fatal(errs)
	}
	return all
}

// schedule creates a topic with one pending record, and returns its leader.
func (all *threeBrokers) schedule(ctx context.Context, t *testing.T, name string) *peerBroker {
	t.Helper()
	topic, err := all[0].m.CreateTopic(replication.TopicSpec{Name: name, Partitions: 1, ReplicationFactor: 3}, false)
	if err != nil {
		t.Fatal(err)
	}
	leader, p := all.awaitLeader(ctx, t, topic)
	now := clock.ToMs(time.Now())
	b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
	err = b.Append(batch.RecordFields{
		TimestampMs: now, Headers: []batch.Header{{Key: batch.HeaderScheduleDelay, Value: []byte("1h")}},
	})
	raw, buildErr := b.Build(nil)
	if err := errors.Join(err, buildErr); err != nil {
		t.Fatal(err)
	}
	if _, err := p.Append(ctx, raw, partition.AppendOptions{}); err != nil {
		t.Fatal(err)
	}
	return leader
}

// awaitLeader waits until all brokers agree on the leader, so that a command goes directly to it.
func (all *threeBrokers) awaitLeader(
	ctx context.Context, t *testing.T, topic *metadata.Topic,
) (*peerBroker, *partition.Partition) {
	t.Helper()
	var leader *peerBroker
	var p *partition.Partition
	awaitView(ctx, t, all[0], func() bool {
		node := all[0].View().LeaderOf(topic, 0).Node
		differs := func(b *peerBroker) bool { return b.View().LeaderOf(topic, 0).Node != node }
		if node == topology.NoNode || slices.ContainsFunc(all[:], differs) {
			return false
		}
		var err error
		leader = all[node-1]
		p, err = leader.LeaderPartition(topic.ID, 0)
		return err == nil
	})
	return leader, p
}

func awaitView(ctx context.Context, t *testing.T, b *peerBroker, cond func() bool) {
	t.Helper()
	if err := b.Retry(ctx, time.Hour, cond); err != nil {
		t.Fatal(err)
	}
}

// TestCommandOutcomeUnknownAfterFailover lets the leader cancel a record and die before it
// responds. The next leader finds no record, but the operator must not be told that nothing was
// done.
func TestCommandOutcomeUnknownAfterFailover(t *testing.T) {
	seeds.Long(t)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	all := startThreeBrokers(ctx, t)
	first := all.schedule(ctx, t, "t")
	asked := all[int(first.Node())%len(all)]
	var records []pending.Record
	awaitView(ctx, t, asked, func() bool {
		page, _ := asked.m.ListPending(ctx, pending.Filter{Topic: "t", Partition: -1, Limit: 1})
		records = page.Records
		return len(records) > 0
	})
	order := pending.Command{Op: pending.Cancel, Topic: "t", Position: records[0].Position}

	first.diesAtResponse.Store(true)
	result, err := asked.m.Execute(ctx, order)
	if !first.isDead.Load() {
		t.Fatalf("the first leader did not execute the command: %+v, %v", result, err)
	}
	if !errors.Is(err, pending.ErrUnavailable) {
		t.Fatalf("the command returned %+v, %v", result, err)
	}
	if !strings.Contains(err.Error(), "may have executed it") {
		t.Logf("the command timed out before the election ended: %v", err)
	}
	awaitView(ctx, t, asked, func() bool {
		result, err = asked.m.Execute(ctx, order)
		return !errors.Is(err, pending.ErrUnavailable)
	})
	if err != nil || result.Done || result.Reason == "" {
		t.Errorf("with a stable leader, the command returned %+v, %v", result, err)
	}
}
