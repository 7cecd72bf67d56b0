package ids

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// franz is a producer of franz-go. It gets a new client after an error.
type franz struct {
	*run
	client *kgo.Client
}

func (f *franz) open(more ...kgo.Opt) bool {
	if f.client != nil {
		return true
	}
	more = append(more, kgo.SeedBrokers(f.kafkaAddrs...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.Dialer(f.dial), kgo.ProducerLinger(0), kgo.ProducerBatchCompression(kgo.NoCompression()))
	client, err := kgo.NewClient(harness.Quick(50*time.Millisecond, more...)...)
	if err != nil {
		f.t.Error(err)
		return false
	}
	f.client = client
	f.t.Cleanup(client.Close)
	return true
}

func (f *franz) discard() {
	f.client.Close()
	f.client = nil
}

// send has a few records in flight in one partition, and reports whether all have succeeded.
func (f *franz) send(rng *rand.Rand, door string, onSend func(int32, step), onAck func(...step)) bool {
	var inFlight sync.WaitGroup
	var hasFailed atomic.Bool
	partition := f.pickPartition(rng)
	for range 1 + rng.IntN(3) {
		s := f.next(rng, door, partition, false)
		record := &kgo.Record{Topic: topic, Partition: partition, Key: []byte(s.key), Value: []byte(s.payload)}
		for name, value := range s.headers() {
			record.Headers = append(record.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
		}
		onSend(partition, s)
		inFlight.Add(1)
		f.client.Produce(f.t.Context(), record, func(_ *kgo.Record, err error) {
			defer inFlight.Done()
			if err == nil {
				onAck(s)
			} else {
				hasFailed.Store(true)
				if s.Transaction == "" {
					s.Stream = "" // The client begins a new sequence, which says nothing about this record.
				}
			}
		})
	}
	inFlight.Wait()
	return !hasFailed.Load()
}

func (f *franz) produce(rng *rand.Rand) {
	stream := fmt.Sprint("sequence ", int64(f.now()))
	if f.open() && !f.send(rng, "franz-go", func(_ int32, s step) { f.invoke(stream, s) }, f.acknowledge) {
		f.discard()
	}
}

func (f *franz) transact(rng *rand.Rand) {
	if !f.open(kgo.TransactionalID("franz"), kgo.TransactionTimeout(quietTime/2)) {
		return
	}
	x, commits := f.newTransaction(), chance(rng, 75)
	add := func(partition int32, s step) { x.add(partition, s) }
	if f.client.BeginTransaction() != nil || !f.send(rng, "franz-go's transaction", add, func(...step) {}) {
		f.discard()
		return
	}
	end := func() error { return f.client.EndTransaction(f.t.Context(), kgo.TransactionEndTry(commits)) }
	if commits && x.commit(end) != nil || !commits && end() != nil {
		f.discard()
	}
}
