package integration

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// These flags size TestChainIsExactlyOnce. The defaults suit an ordinary test run; `make chain`
// runs the full size.
var (
	chainRecords = flag.Int("chain.records", 1500, "records that go through the chain of topics")
	chainKills   = flag.Int("chain.kills", 2, "how often the server is killed on their way")
	chainTxnMax  = flag.Int("chain.most", 100, "records that a transaction copies at most")
)

const (
	chainLinks      = 3
	chainPartitions = 3
	// chainKeys is the number of distinct keys. The records of each key are numbered in order.
	chainKeys = 10
)

// TestChainIsExactlyOnce copies records through three consume-transform-produce stages, whose
// transactions include the consumer offsets. Some transactions abort, and the server is killed
// during the run. A read_committed consumer of the last topic must see each record once, in order
// per key.
func TestChainIsExactlyOnce(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	// Each interval between two kills gets the timeout of an ordinary test.
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience*time.Duration(*chainKills+1))
	stopped, stop := context.WithCancel(ctx)
	defer stop()
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()

	topic := createTopic(t, s.Addr(), chainPartitions)
	fillChain(ctx, t, s.Addr(), topic)
	for i := range chainLinks {
		c := &copier{
			addr: s.Addr(), from: topic, to: fmt.Sprint(topicName(t), "-", i+1), recordsMax: *chainTxnMax,
		}
		// Static membership lets a new session replace the old one at once, even if the old one could not
		// leave the group.
		c.opts = []kgo.Opt{kgo.InstanceID(c.to)}
		createNamedTopic(t, s.Addr(), c.to, chainPartitions)
		running.Go(func() { c.run(ctx, stopped, t) })
		topic = c.to
	}

	// franz-go takes its leader epoch from the last record that it returns. If it skipped a marker of a newer epoch, it
	// would report that offset as lost at the next restart.
	out := newClient(t, s.Addr(), kgo.ConsumeTopics(topic),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.KeepControlRecords())
	pollData := func() []arrival {
		return slices.DeleteFunc(poll(ctx, t, out, 1), func(r arrival) bool { return r.Attrs.IsControl() })
	}
	next := map[string]int{} // next expected number, by key
	for read, kills := 0, 0; read < *chainRecords; {
		if kills < *chainKills && read >= *chainRecords*(kills+1)/(*chainKills+1) {
			s.Restart()
			kills++
		}
		for _, r := range pollData() {
			checkNext(t, next, r)
			read++
		}
	}
	stop()
	running.Wait()
	// Any duplicate that a copier wrote would be read before these sentinel records.
	ends := newClient(t, s.Addr(), kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for i := range int32(chainPartitions) {
		produceSync(t, ends, &kgo.Record{Partition: i, Value: []byte("end")})
	}
	var last []arrival
	for len(last) < chainPartitions {
		last = append(last, pollData()...)
	}
	for _, r := range last {
		if string(r.Value) != "end" {
			t.Errorf("record %s of %s arrived again", r.Value, r.Key)
		}
	}
}

// fillChain produces the input records. Each value is the record's sequence number within its key.
func fillChain(ctx context.Context, t *testing.T, addr, topic string) {
	t.Helper()
	records := make([]*kgo.Record, *chainRecords)
	for i := range records {
		records[i] = &kgo.Record{
			Key: fmt.Append(nil, "key ", i%chainKeys), Value: strconv.AppendInt(nil, int64(i/chainKeys), 10),
		}
	}
	cl := newClient(t, addr, kgo.DefaultProduceTopic(topic))
	if err := cl.ProduceSync(ctx, records...).FirstErr(); err != nil {
		t.Fatalf("produce: %v", err)
	}
}

// checkNext checks that r is the next record of its key.
func checkNext(t *testing.T, next map[string]int, r arrival) {
	t.Helper()
	key := string(r.Key)
	if want := strconv.Itoa(next[key]); string(r.Value) != want {
		t.Fatalf("after record %d of %s comes %s, at %d of partition %d", next[key]-1, key, r.Value,
			r.Offset, r.Partition)
	}
	next[key]++
}

// run copies until stopped is done, and then continues until one round succeeds. A transaction that
// was left open would block read_committed consumers.
func (c *copier) run(ctx, stopped context.Context, t *testing.T) {
	defer c.close()
	var last error
	defer func() { t.Logf("%d rounds of the copier to %s, last error: %v", c.rounds, c.to, last) }()
	for ctx.Err() == nil {
		isLast := stopped.Err() != nil
		_, err := c.round(ctx)
		if err == nil && isLast {
			return
		}
		if err != nil { // The next session fences this one.
			last = err
			c.close()
		}
	}
}
