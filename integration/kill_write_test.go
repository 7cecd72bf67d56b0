package integration

import (
	"context"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// Parameters of TestKillUnderWriters.
const (
	writeKills      = 5
	writePartitions = 4
	// The number of acknowledgements between two kills is random, from writeAcksMin to writeAcksMax.
	writeAcksMin = 1500
	writeAcksMax = 4000
)

// writeStyle is how one producer's records fall into batches. The batches of a producer alternate
// between plain and staged.
type writeStyle struct {
	run       int // records of a partition in a row that are all plain, or all staged
	valueSize int
	batchMax  int32
	control   kgo.RecordHeader // stages a record and makes it due at once
}

// writeStyles has one entry per producer. With a run of 1, single-record batches alternate between
// the partition log and the staging log. Longer runs give larger batches, and mixed batches at the
// boundaries of runs.
var writeStyles = []writeStyle{
	{run: 1, valueSize: 700, batchMax: 1024, control: controlHeader(headerTs, "1600000000000")},
	{run: 1, valueSize: 600, batchMax: 1024, control: controlHeader(headerDelay, "0")},
	{run: 20, valueSize: 60, batchMax: 2048, control: controlHeader(headerTs, "1600000000000")},
	{run: 50, valueSize: 20, batchMax: 4096, control: controlHeader(headerDelay, "0s")},
}

func controlHeader(name, value string) kgo.RecordHeader {
	return kgo.RecordHeader{Key: name, Value: []byte(value)}
}

// TestKillUnderWriters kills the server five times under idempotent producers at full rate. Their
// batches alternate between the partition log and the staging log, with five requests in flight.
// The topic must end up with exactly the acknowledged records, in each producer's order.
func TestKillUnderWriters(t *testing.T) {
	harness.Parallel(t)
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	s := harness.Start(t, harness.Options{})
	topic := createTopic(t, s.Addr(), writePartitions)
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
	defer cancel()

	var to writeLoad
	var writers sync.WaitGroup
	for id, style := range writeStyles {
		cl := newClient(t, s.Addr(), kgo.DefaultProduceTopic(topic),
			kgo.RecordPartitioner(kgo.ManualPartitioner()),
			kgo.ProducerBatchMaxBytes(style.batchMax),
			kgo.ProducerBatchCompression(kgo.NoCompression()),
			kgo.MaxBufferedRecords(2000))
		// Setting stop ends these goroutines; the wait group waits for them.
		writers.Go(func() { to.write(ctx, cl, id) })
	}
	for kill := range writeKills + 1 {
		n := writeAcksMin + rng.IntN(writeAcksMax-writeAcksMin)
		select {
		case <-to.acks.after(n):
		case <-ctx.Done():
			t.Fatalf("waiting for %d acknowledgements before kill %d: %v", n, kill, ctx.Err())
		}
		if _, err := to.acks.result(); err != nil {
			t.Fatalf("a producer gave up: %v", err)
		}
		if kill < writeKills {
			s.Restart()
		}
	}
	to.stop.Store(true)
	writers.Wait()
	acked, err := to.acks.result()
	if err != nil {
		t.Fatalf("a producer gave up: %v", err)
	}
	reads := readAll(t, s.Addr(), topic)
	t.Logf("%d acknowledged over %d kills, %d read", len(acked), writeKills, len(reads))
	reportErrors(t, history.Lost(acked, reads), history.Duplicate(reads), history.Phantom(acked, reads),
		history.OutOfOrder(reads), history.Dense(reads))
	checkBothLogs(t, s.Addr(), topic)
}

// writeLoad is the state that the producers of one test share.
type writeLoad struct {
	acks ackTracker
	stop atomic.Bool
}

// write produces numbers over all partitions until it is told to stop, then flushes.
func (to *writeLoad) write(ctx context.Context, cl *kgo.Client, id int) {
	style := writeStyles[id]
	padding := strings.Repeat("x", style.valueSize)
	for number := 0; !to.stop.Load() && ctx.Err() == nil; number++ {
		w := history.Write{
			Producer: id, Number: number,
			Partition: int32(number % writePartitions),
		}
		r := &kgo.Record{Partition: w.Partition, Value: valueOf(w, padding)}
		if number/writePartitions/style.run%2 == 1 {
			r.Headers = []kgo.RecordHeader{style.control}
		}
		cl.Produce(ctx, r, to.acks.promise(w))
	}
	_ = cl.Flush(ctx) // The produce callbacks report any failure.
}

// checkBothLogs checks that the run used both logs. Partition 0 must have many batches that were
// delivered from the staging log and many that were appended directly.
func checkBothLogs(t *testing.T, addr, topic string) {
	t.Helper()
	const batchesMin = 50
	hw := highWatermark(t, dial(t, addr), topic)
	marked, plain := 0, 0
	for _, b := range storedBatches(t, addr, topic, int(hw)) {
		if b.Attributes&harness.DeliveryBit != 0 {
			marked++
		} else {
			plain++
		}
	}
	if marked < batchesMin || plain < batchesMin {
		t.Errorf("invalid run: %d delivered and %d plain batches in partition 0, want %d of each",
			marked, plain, batchesMin)
	}
}
