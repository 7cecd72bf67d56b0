package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	headerMessageID       = "chronos-message-id"
	headerMessageAccepted = "chronos-message-accepted"
)

// TestMessageIDKeepsOffsets checks that a record with a new message ID gets its offset in the
// response. A duplicate must be acknowledged with offset -1 and not be stored.
func TestMessageIDKeepsOffsets(t *testing.T) {
	harness.Parallel(t)
	addr := sharedAddr(t)
	topic := createTopic(t, addr, 1)
	cl := newClient(t, addr, kgo.DefaultProduceTopic(topic))
	for i, c := range []struct {
		id     string
		offset int64
	}{{"a", 0}, {"b", 1}, {"a", -1}, {"c", 2}, {"b", -1}} {
		r := &kgo.Record{Value: fmt.Append(nil, i), Headers: []kgo.RecordHeader{controlHeader(headerMessageID, c.id)}}
		if err := cl.ProduceSync(testContext(t), r).FirstErr(); err != nil || r.Offset != c.offset {
			t.Fatalf("record %d with id %s has offset %d, want %d: %v", i, c.id, r.Offset, c.offset, err)
		}
	}
	var values []string
	for _, r := range consume(t, addr, topic, 3) {
		values = append(values, string(r.Value))
		if len(r.Headers) != 2 || r.Headers[0].Key != headerMessageID || r.Headers[1].Key != headerMessageAccepted {
			t.Errorf("record %s has headers %v, not its message id and that it was accepted", r.Value, r.Headers)
		}
	}
	if got := fmt.Sprint(values); got != "[0 1 3]" {
		t.Errorf("consumers see %s", got)
	}
}

// Parameters of TestKillUnderMessageIDs.
const (
	idKills      = 5
	idProducers  = 4
	idPartitions = 2
	idAcks       = 1500 // acknowledgements between two kills
	idGroupMax   = 60   // records that a producer sends at once
)

// TestKillUnderMessageIDs kills the server under producers that rely on message IDs and have no
// producer ID. They time out at random and retry on a new connection while the earlier request may
// still be in flight. Every record must be stored exactly once.
func TestKillUnderMessageIDs(t *testing.T) {
	harness.Parallel(t)
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	s := harness.Start(t, harness.Options{})
	topic := createTopic(t, s.Addr(), idPartitions)
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
	defer cancel()
	var to writeLoad
	var producers sync.WaitGroup
	for id := range idProducers {
		p := retryingProducer{addr: s.Addr(), topic: topic, id: id, rng: rand.New(rand.NewPCG(seed, uint64(id)))}
		// Setting stop ends these goroutines; the wait group waits for them.
		producers.Go(func() { p.run(ctx, &to) })
	}
	for kill := range idKills + 1 {
		select {
		case <-to.acks.after(idAcks):
		case <-ctx.Done():
			t.Fatalf("waiting for acknowledgements before kill %d: %v", kill, ctx.Err())
		}
		if kill < idKills {
			s.Restart()
		}
	}
	to.stop.Store(true)
	producers.Wait()
	acked, err := to.acks.result()
	if err != nil || ctx.Err() != nil {
		t.Fatalf("a producer gave up: %v, %v", err, ctx.Err())
	}
	consume(t, s.Addr(), topic, len(acked)) // Wait for the delayed records.
	// Send the first record again, so that the server drops at least one duplicate after the last
	// restart.
	again := newClient(t, s.Addr(), kgo.DefaultProduceTopic(topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))
	first := history.Write{}
	produceSync(t, again, &kgo.Record{
		Value: valueOf(first, ""), Headers: []kgo.RecordHeader{controlHeader(headerMessageID, "0/0")},
	})
	reads := readAll(t, s.Addr(), topic)
	dropped, err := s.Metrics().Sum("chronos_topic_duplicate_records_total")
	if err != nil || dropped == 0 {
		t.Errorf("%.0f records were dropped (%v): nothing was sent twice", dropped, err)
	}
	t.Logf("%d acknowledged over %d kills, %d read, %.0f dropped since the last", len(acked), idKills, len(reads), dropped)
	reportErrors(t, history.Lost(acked, reads), history.Duplicate(reads), history.Phantom(acked, reads),
		history.Dense(reads))
}

// retryingProducer is a non-idempotent producer that retries without knowing the outcome of a
// failed attempt.
type retryingProducer struct {
	addr, topic string
	id          int
	rng         *rand.Rand
	next        int // number of the next record
}

// run sends sets of records until it is stopped, and retries each set until all its records are
// acknowledged.
func (p *retryingProducer) run(ctx context.Context, to *writeLoad) {
	for !to.stop.Load() && ctx.Err() == nil {
		var group []history.Write
		for range 1 + p.rng.IntN(idGroupMax) {
			group = append(group, history.Write{
				Producer: p.id, Number: p.next, Partition: int32(p.next % idPartitions),
			})
			p.next++
		}
		for len(group) > 0 && ctx.Err() == nil {
			group = p.try(ctx, to, group)
		}
	}
}

// try sends the records over a new connection and returns the unacknowledged ones.
func (p *retryingProducer) try(ctx context.Context, to *writeLoad, group []history.Write) (left []history.Write) {
	timeout := []time.Duration{time.Millisecond, 5 * time.Millisecond, time.Second}[p.rng.IntN(3)]
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cl, err := kgo.NewClient(kgo.SeedBrokers(p.addr), kgo.DefaultProduceTopic(p.topic),
		kgo.DisableIdempotentWrite(), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.MaxProduceRequestsInflightPerBroker(1), kgo.RetryBackoffFn(func(int) time.Duration { return clientRetry }))
	if err != nil {
		return group
	}
	var mu sync.Mutex
	var promised sync.WaitGroup
	promised.Add(len(group))
	for _, w := range group {
		r := &kgo.Record{
			Partition: w.Partition, Value: valueOf(w, ""),
			Headers: []kgo.RecordHeader{controlHeader(headerMessageID, fmt.Sprint(w.Producer, "/", w.Number))},
		}
		if w.Number/20%4 == 0 {
			r.Headers = append(r.Headers, controlHeader(headerDelay, fmt.Sprint(w.Number%50)))
		}
		cl.Produce(ctx, r, func(r *kgo.Record, err error) {
			defer promised.Done()
			if err == nil {
				to.acks.promise(w)(r, nil)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			left = append(left, w)
		})
	}
	_ = cl.Flush(ctx) // The produce callbacks report any failure.
	cl.Close()
	promised.Wait()
	return left
}
