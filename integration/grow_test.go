package integration

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/batch"
)

const (
	grownPartitions = 64
	// stepTransactions is how many transactions end between two steps of a topic's growth.
	stepTransactions = 5
)

// growingTopic is a topic that gains partitions while producers and consumers use it.
type growingTopic struct {
	t     *testing.T
	addr  string
	topic string
	admin *kadm.Client

	ended chan struct{} // receives a value after each transaction

	mu struct {
		sync.Mutex
		want    map[string]bool           // values that were acknowledged and not aborted
		seen    map[string]map[string]int // times that each value was read, by group
		changed chan struct{}             // closed at the next arrival
	}
}

func (g *growingTopic) expect(values ...string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, value := range values {
		g.mu.want[value] = true
	}
}

// producer returns a client that writes round-robin to all partitions and discovers new ones
// quickly.
func (g *growingTopic) producer(opts ...kgo.Opt) *kgo.Client {
	g.t.Helper()
	return newClient(g.t, g.addr, append(opts, kgo.DefaultProduceTopic(g.topic),
		kgo.MetadataMaxAge(clientRetry), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))...)
}

// write produces plain records and records with a short delay until ctx is done.
func (g *growingTopic) write(ctx context.Context) {
	cl := g.producer()
	for i := 0; ctx.Err() == nil; i++ {
		now := &kgo.Record{Value: fmt.Appendf(nil, "now %d", i)}
		soon := &kgo.Record{
			Value:   fmt.Appendf(nil, "soon %d", i),
			Headers: []kgo.RecordHeader{{Key: batch.HeaderScheduleDelay, Value: []byte("50")}},
		}
		if err := cl.ProduceSync(g.t.Context(), now, soon).FirstErr(); err != nil {
			g.t.Errorf("produce: %v", err)
			return
		}
		g.expect(string(now.Value), string(soon.Value))
	}
}

// writeTransactions writes transactions, of which every third is aborted.
func (g *growingTopic) writeTransactions(ctx context.Context) {
	cl := g.producer(kgo.TransactionalID(g.topic))
	for i := 0; ctx.Err() == nil; i++ {
		var records []*kgo.Record
		var values []string
		for j := range 5 {
			values = append(values, fmt.Sprintf("transaction %d, record %d", i, j))
			records = append(records, &kgo.Record{Value: []byte(values[j])})
		}
		commit := i%3 > 0
		err := errors.Join(cl.BeginTransaction(), cl.ProduceSync(g.t.Context(), records...).FirstErr(),
			cl.EndTransaction(g.t.Context(), kgo.TransactionEndTry(commit)))
		if err != nil {
			g.t.Errorf("transaction %d: %v", i, err)
			return
		}
		if commit {
			g.expect(values...)
		}
		select {
		case g.ended <- struct{}{}:
		case <-ctx.Done():
		}
	}
}

// read consumes as a member of group. It counts the records and commits them before it allows a
// rebalance.
func (g *growingTopic) read(ctx context.Context, group string, opts ...kgo.Opt) {
	cl := newClient(g.t, g.addr, append(opts, kgo.ConsumerGroup(group), kgo.ConsumeTopics(g.topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.MetadataMaxAge(clientRetry),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll())...)
	for ctx.Err() == nil {
		records := cl.PollFetches(ctx).Records()
		g.arrived(group, records)
		if err := cl.CommitRecords(g.t.Context(), records...); err != nil {
			g.t.Errorf("%s: commit: %v", group, err)
		}
		cl.AllowRebalance()
	}
}

func (g *growingTopic) arrived(group string, records []*kgo.Record) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, r := range records {
		g.mu.seen[group][string(r.Value)]++
	}
	close(g.mu.changed)
	g.mu.changed = make(chan struct{})
}

// missing returns an expected value that some group has not read yet, or "" if there is none. The
// channel is closed when more records arrive.
func (g *growingTopic) missing() (value string, changed chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for value := range g.mu.want {
		for group, seen := range g.mu.seen {
			if seen[value] == 0 {
				return group + ": " + value, g.mu.changed
			}
		}
	}
	return "", nil
}

// grow doubles the partition count until it reaches grownPartitions. IDs must stay unique in the
// topic throughout: each reminder replaces the previous one by its schedule ID, and a repeated
// message ID is dropped.
func (g *growingTopic) grow(ctx context.Context) {
	cl := g.producer()
	named := func(value, delay string) {
		produceSync(g.t, cl, &kgo.Record{Value: []byte(value), Headers: []kgo.RecordHeader{
			{Key: batch.HeaderScheduleID, Value: []byte("reminder")},
			{Key: batch.HeaderScheduleDelay, Value: []byte(delay)},
		}}, &kgo.Record{Value: []byte("once"), Headers: []kgo.RecordHeader{
			{Key: batch.HeaderMessageID, Value: []byte("only")},
		}})
	}
	g.expect("once", "last reminder")
	for n := 2; n <= grownPartitions; n *= 2 {
		for range stepTransactions {
			g.awaitTransaction(ctx)
		}
		named(fmt.Sprint("reminder before ", n), "1h")
		if _, err := g.admin.UpdatePartitions(ctx, n, g.topic); err != nil {
			g.t.Fatal(err)
		}
	}
	named("last reminder", "1ms")
}

// awaitAllUsed waits until every partition has records.
func (g *growingTopic) awaitAllUsed(ctx context.Context) {
	for {
		ends, err := g.admin.ListEndOffsets(ctx, g.topic)
		if err != nil {
			g.t.Fatal(err)
		}
		used := 0
		ends.Each(func(o kadm.ListedOffset) {
			if o.Offset > 0 {
				used++
			}
		})
		if used == grownPartitions {
			return
		}
		g.awaitTransaction(ctx)
	}
}

func (g *growingTopic) awaitTransaction(ctx context.Context) {
	g.t.Helper()
	select {
	case <-g.ended:
	case <-ctx.Done():
		g.t.Fatalf("no transaction ends: %v", ctx.Err())
	}
}

// TestTopicsGrowUnderLoad grows a topic from 1 to 64 partitions under plain and transactional
// writes, while groups of both protocols read it. Each group must read each record exactly once.
func TestTopicsGrowUnderLoad(t *testing.T) {
	harness.Parallel(t)
	ctx := testContext(t)
	g := &growingTopic{t: t, addr: sharedAddr(t), topic: createTopic(t, sharedAddr(t), 1), ended: make(chan struct{})}
	g.admin = kadm.NewClient(newClient(t, g.addr))
	classic, served := g.topic+"-classic", g.topic+"-served"
	g.mu.want, g.mu.changed = map[string]bool{}, make(chan struct{})
	g.mu.seen = map[string]map[string]int{classic: {}, served: {}}
	writing, stopWriting := context.WithCancel(ctx)
	reading, stopReading := context.WithCancel(ctx)
	var writers, readers sync.WaitGroup
	defer readers.Wait()
	defer stopReading()
	defer writers.Wait()
	defer stopWriting()
	for range 2 {
		readers.Go(func() { g.read(reading, classic) })
		readers.Go(func() { g.read(reading, served, serverSide()...) })
	}
	writers.Go(func() { g.write(writing) })
	writers.Go(func() { g.writeTransactions(writing) })
	g.grow(ctx)
	g.awaitAllUsed(ctx)
	stopWriting()
	writers.Wait()
	for {
		value, changed := g.missing()
		if value == "" {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			t.Fatalf("%s did not come", value)
		}
	}
	stopReading()
	readers.Wait()
	for group, seen := range g.mu.seen {
		for value, times := range seen {
			if times != 1 || !g.mu.want[value] {
				t.Errorf("%s: %s came %d times, expected: %v", group, value, times, g.mu.want[value])
			}
		}
	}
	t.Logf("%d records came to each group", len(g.mu.want))
}
