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

	"github.com/chronosdb/chronosdb/integration/harness"
)

// How much goes through the chain. The default is for every run of the tests; `make chain` is the
// promise.
var (
	chainRecords = flag.Int("chain.records", 1500, "records that go through the chain of topics")
	chainKills   = flag.Int("chain.kills", 2, "how often the server is killed on their way")
	chainMost    = flag.Int("chain.most", 100, "records that a transaction copies at most")
)

const (
	chainLinks      = 3
	chainPartitions = 3
	// chainKeys is how many rows of records there are, each in the order of its numbers.
	chainKeys = 10
)

// TestChainIsExactlyOnce copies records from topic to topic, three times in all, in transactions
// that hold the offsets as well. Some are aborted, and the server is killed on the way. Who reads
// committed records at the end of the chain sees each of them once, and those of a key in order.
func TestChainIsExactlyOnce(t *testing.T) {
	t.Parallel()
	s := harness.Start(t, harness.Options{})
	// Each stretch between two kills may take as long as another test.
	ctx, cancel := context.WithTimeout(t.Context(), testMax*time.Duration(*chainKills+1))
	stopped, stop := context.WithCancel(ctx)
	defer stop()
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()

	topic := createTopic(t, s.Addr(), chainPartitions)
	fillChain(ctx, t, s.Addr(), topic)
	for i := range chainLinks {
		c := &copier{
			addr: s.Addr(), from: topic, to: fmt.Sprint(topicName(t), "-", i+1), most: *chainMost,
		}
		// As a static member it takes over from itself at once, though it could not leave.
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
	next := map[string]int{} // by key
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
	// What a copier has written twice would come before these.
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

// fillChain writes the records, whose values are their numbers among those of their key.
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

// checkNext wants a record to be the next one of its key.
func checkNext(t *testing.T, next map[string]int, r arrival) {
	t.Helper()
	key := string(r.Key)
	if want := strconv.Itoa(next[key]); string(r.Value) != want {
		t.Fatalf("after record %d of %s comes %s, at %d of partition %d", next[key]-1, key, r.Value,
			r.Offset, r.Partition)
	}
	next[key]++
}

// run copies until it is stopped, and then on until a transaction has ended well: an open one would
// hold back who reads committed records.
func (c *copier) run(ctx, stopped context.Context, t *testing.T) {
	defer c.close()
	var last error
	defer func() { t.Logf("%d turns of the copier to %s, last error: %v", c.turns, c.to, last) }()
	for ctx.Err() == nil {
		isLast := stopped.Err() != nil
		_, err := c.turn(ctx)
		if err == nil && isLast {
			return
		}
		if err != nil { // It takes its transactional id over from itself.
			last = err
			c.close()
		}
	}
}
