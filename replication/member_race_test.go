package replication

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"runtime/pprof"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// runningTrio is a cluster of three brokers that run their goroutines on the real clock.
type runningTrio struct {
	t        *testing.T
	ctx      context.Context
	disks    [3]*vfs.Crash
	brokers  [3]atomic.Pointer[cluster.Broker]
	managers [3]atomic.Pointer[Manager]
	acked    chan struct{}  // signals that a batch was acknowledged
	adjust   func(*Options) // optional
}

var runningTopic = TopicSpec{
	ID: metadata.TopicID{1}, Name: "t", Partitions: 2, ReplicationFactor: -1,
	Configs: map[string]string{metadata.ConfigInternalSegmentBytes: "16384"},
}

func (c *runningTrio) deliver(f trioFrame) {
	if to := c.brokers[f.to].Load(); to != nil {
		if err := to.Receive(f.data); err != nil {
			c.t.Errorf("broker %d refuses a frame: %v", to.Node(), err)
		}
	}
}

func (c *runningTrio) open(i int) {
	b := newTrioBroker(i, cluster.Options{Network: trioNetwork(c.deliver)})
	c.brokers[i].Store(b)
	o := Options{NodeID: b.Node(), DataDir: "/data", FS: c.disks[i], Broker: b}
	if c.adjust != nil {
		c.adjust(&o)
	}
	m, err := OpenContext(c.ctx, o)
	if err == nil {
		c.managers[i].Store(m)
		err = b.AwaitReady(c.ctx)
	}
	if err != nil {
		c.t.Fatal(err)
	}
	b.Serve()
}

func (c *runningTrio) close(i int) {
	if m := c.managers[i].Swap(nil); m != nil {
		if err := m.Close(); err != nil {
			c.t.Errorf("member %d stops with %v", i+1, err)
		}
	}
}

// leader waits for a leader, and returns its index and Manager. The Manager is nil after the test's
// timeout.
func (c *runningTrio) leader() (int, *Manager) {
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()
	for {
		for i := range c.managers {
			if m := c.managers[i].Load(); m != nil && raftGroupOf(m).Status().Leads {
				return i, m
			}
		}
		select {
		case <-poll.C:
		case <-c.ctx.Done():
			return 0, nil
		}
	}
}

// send retries a batch on the current leader until it is acknowledged.
func (c *runningTrio) send(index int32, b batch.Batch) error {
	for {
		_, m := c.leader()
		if m == nil {
			return c.ctx.Err()
		}
		p, err := m.Partition(runningTopic.ID, index)
		if err == nil {
			err = appendAndWait(c.ctx, p, slices.Clone(b))
		}
		if err == nil || !errors.Is(err, partition.ErrNotLeader) && m == c.managers[m.NodeID()-1].Load() {
			return err
		}
	}
}

func appendAndWait(ctx context.Context, p *partition.Partition, b batch.Batch) error {
	ack, err := p.Append(ctx, b, partition.AppendOptions{})
	if err != nil {
		return err
	}
	select {
	case <-ack.Done():
		_, err = ack.Result()
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// produce sends plain records and scheduled ones until it is told to end, and returns their values.
func (c *runningTrio) produce(id batch.ProducerID, ended *atomic.Bool) (values []string) {
	for i := 0; !ended.Load(); i++ {
		plain, scheduled := rec{value: fmt.Sprint(id, "p", i)}, rec{fmt.Sprint(id, "s", i), new(i % 20)}
		recs := [][]rec{{plain}, {scheduled}, {plain, scheduled}}[i%3]
		b := stamped(c.t, time.Now(), id, batch.Sequence(len(values)), recs...)
		if err := c.send(int32(id%2), b); err != nil {
			c.t.Errorf("batch %d of producer %d: %v", i, id, err)
			break
		}
		for _, r := range recs {
			values = append(values, r.value)
		}
		select {
		case c.acked <- struct{}{}:
		default:
		}
	}
	return values
}

// disturb repeatedly transfers the leadership and restarts brokers.
func (c *runningTrio) disturb() {
	for round := range 12 {
		for range 100 {
			select {
			case <-c.acked:
			case <-c.ctx.Done():
				c.t.Error("nothing is acknowledged any more")
				return
			}
		}
		i, m := c.leader()
		switch next := (i + 1) % len(c.managers); {
		case m == nil:
		case round == 6:
			c.close(i)
			c.open(i)
		case round%3 == 1:
			c.close(next)
			c.open(next)
		default:
			raftGroupOf(m).TransferLeadership(raftGroupOf(m).Status().Voters[next])
		}
	}
}

// TestRunningMembers checks that every acknowledged record appears exactly once, despite leader
// changes and retries.
func TestRunningMembers(t *testing.T) {
	seeds.Long(t)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	c := &runningTrio{t: t, ctx: ctx, acked: make(chan struct{}, 1)}
	for i := range c.disks {
		c.disks[i] = vfs.NewCrash(1)
		defer c.close(i)
		c.open(i)
	}
	_, err := c.managers[0].Load().CreateTopic(inTrioGroup(runningTopic), false)
	for i := range c.brokers {
		err = errors.Join(err, c.brokers[i].Load().Sync(ctx))
	}
	if err != nil {
		t.Fatal(err)
	}
	var (
		producers sync.WaitGroup
		ended     atomic.Bool
		sent      [4][]string
	)
	for i := range sent {
		producers.Go(func() { sent[i] = c.produce(batch.ProducerID(i+1), &ended) })
	}
	c.disturb()
	ended.Store(true)
	producers.Wait()
	want := slices.Sorted(slices.Values(slices.Concat(sent[:]...)))
	poll := time.NewTicker(10 * time.Millisecond)
	defer poll.Stop()
	var got []string
	for _, m := c.leader(); m != nil && len(got) < len(want) && ctx.Err() == nil; _, m = c.leader() {
		<-poll.C
		got = (&node{Manager: m, t: t, topic: m.Image().TopicByID(runningTopic.ID)}).all()
	}
	if !slices.Equal(got, want) {
		t.Errorf("read %d records, %d of them distinct; %d were acknowledged", len(got), len(slices.Compact(got)),
			len(want))
	}
}

// TestAScheduleStartsOnce: a follower's first scheduled record can come while its topic is still being opened.
func TestAScheduleStartsOnce(t *testing.T) {
	m, err := Open(Options{DataDir: "/data", FS: vfs.NewCrash(1)})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	if _, err := m.CreateTopic(runningTopic, false); err != nil {
		t.Fatal(err)
	}
	p, err := m.Partition(runningTopic.ID, 0)
	if err == nil {
		err = appendAndWait(t.Context(), p, stamped(t, time.Now(), 1, 0, rec{"later", new(3_600_000)}))
	}
	if err != nil {
		t.Fatal(err)
	}
	loops := func() int {
		var stacks bytes.Buffer // The nodes of earlier tests have left many goroutines.
		if err := pprof.Lookup("goroutine").WriteTo(&stacks, 2); err != nil {
			t.Fatal(err)
		}
		return bytes.Count(stacks.Bytes(), []byte("timer.(*Schedule).Start in goroutine"))
	}
	before := loops()
	p.Start()
	if before == 0 || loops() > before {
		t.Errorf("%d schedules ran, and %d do now", before, loops())
	}
}
