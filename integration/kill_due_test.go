package integration

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// Parameters of TestKillWhileDue.
const (
	dueRecords    = 20_000
	duePartitions = 4
	dueLead       = 4 * time.Second // from the first write to the first due time
	dueWindow     = 8 * time.Second // from the first due time to the last
	dueKills      = 5
	// The number of records read between two kills is random, from dueReadMin to dueReadMax.
	dueReadMin = 600
	dueReadMax = 3000
	// Each kill needs at least dueKillMin pending records, and as many deliveries since the previous
	// kill.
	dueKillMin = 500
)

// TestKillWhileDue kills the server five times while 20,000 records fall due. Each is delivered
// once, none early, in due order within its partition, and a last restart delivers none again.
func TestKillWhileDue(t *testing.T) {
	testenv.Slow(t)
	harness.Parallel(t)
	harness.Stretched(t, killWhileDue)
}

func killWhileDue(t *testing.T, stretch time.Duration) (tooLate error) {
	seed := seeds.New(t)
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	s := harness.Start(t, harness.Options{})
	topic := createTopic(t, s.Addr(), duePartitions)
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
	defer cancel()

	first := time.Now().Add(stretch * dueLead)
	writer := dueWriter{addr: s.Addr(), topic: topic}
	acked := writer.schedule(ctx, t, dueTimes(rng, first, stretch*dueWindow))
	if err := harness.AcceptedBefore(first); err != nil {
		return err
	}
	reads, tooLate := readUnderKills(ctx, t, s, rng, topic)
	reportErrors(t, history.Lost(acked, reads), history.Duplicate(reads), history.Phantom(acked, reads),
		history.Early(reads), history.DueOrder(reads), history.Dense(reads))

	s.Restart()
	writer.producer++
	fences := writer.fence(ctx, t)
	again := readAll(t, s.Addr(), topic)
	all := append(acked, fences...)
	reportErrors(t, history.Lost(all, again), history.Duplicate(again), history.Phantom(all, again),
		history.DueOrder(again), history.Dense(again))
	return tooLate
}

// dueTimes returns unsorted random due times within window after first, in Unix ms.
func dueTimes(rng *rand.Rand, first time.Time, window time.Duration) []int64 {
	dues := make([]int64, dueRecords)
	for i := range dues {
		dues[i] = first.UnixMilli() + rng.Int64N(window.Milliseconds())
	}
	return dues
}

// dueWriter writes scheduled records over all partitions.
type dueWriter struct {
	addr, topic string
	producer    int
}

// schedule writes one record for each due time and returns when all are acknowledged.
func (d dueWriter) schedule(ctx context.Context, t *testing.T, dues []int64) []history.Write {
	t.Helper()
	cl := newClient(t, d.addr, kgo.DefaultProduceTopic(d.topic),
		kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchMaxBytes(32<<10))
	var acks ackTracker
	for i, due := range dues {
		w := history.Write{
			Producer: d.producer, Number: i,
			Partition: int32(i % duePartitions), DueMs: due,
		}
		cl.Produce(ctx, &kgo.Record{
			Partition: w.Partition, Value: valueOf(w, "due"),
			Headers: []kgo.RecordHeader{{Key: headerTs, Value: strconv.AppendInt(nil, due, 10)}},
		}, acks.promise(w))
	}
	if err := cl.Flush(ctx); err != nil {
		t.Fatalf("flush: %v", err)
	}
	acked, err := acks.result()
	if err != nil || len(acked) != len(dues) {
		t.Fatalf("%d of %d accepted: %v", len(acked), len(dues), err)
	}
	return acked
}

// readUnderKills reads all records with one consumer and kills the server in between. It returns
// tooLate if a kill found too few pending or newly delivered records.
func readUnderKills(
	ctx context.Context, t *testing.T, s *harness.Server, rng *rand.Rand, topic string,
) (reads []history.Read, tooLate error) {
	t.Helper()
	cl := newClient(t, s.Addr(), kgo.ConsumeTopics(topic),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	kills, since := 0, 0
	goal := func() int { return dueReadMin + rng.IntN(dueReadMax-dueReadMin) }
	next := goal()
	for len(reads) < dueRecords {
		fetches := cl.PollRecords(ctx, dueReadMin)
		at := time.Now()
		if err := fetches.Err(); err != nil {
			t.Fatalf("poll after %d of %d records and %d kills: %v",
				len(reads), dueRecords, kills, err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			reads = append(reads, readOf(t, arrival{r, at}))
			since++
		})
		if kills < dueKills && since >= next {
			tooLate = cmp.Or(tooLate, checkKillCounts(t, s, since, dueRecords-len(reads)))
			s.Restart()
			kills, since, next = kills+1, 0, goal()
		}
	}
	if kills != dueKills {
		return reads, fmt.Errorf("%d kills, want %d", kills, dueKills)
	}
	return reads, tooLate
}

// checkKillCounts returns tooLate if too few records were read or are pending for a meaningful
// kill. It takes the pending count from the server, because unread records may already be
// delivered. That count must never exceed unread.
func checkKillCounts(t *testing.T, s *harness.Server, read, unread int) (tooLate error) {
	t.Helper()
	pending, err := s.Metrics().Sum("chronos_pending_records")
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("kill with %d read since the last, %.0f pending, %d unread", read, pending, unread)
	if int(pending) > unread {
		t.Fatalf("%.0f records are pending, and only %d unread", pending, unread)
	}
	if read < dueKillMin || pending < dueKillMin {
		return fmt.Errorf("%d read since the last kill and %.0f pending, want at least %d", read, pending, dueKillMin)
	}
	return nil
}

// fence schedules one more record on each partition and waits for all of them. A record that a
// restart wrongly delivered again would be in the log before them.
func (d dueWriter) fence(ctx context.Context, t *testing.T) []history.Write {
	t.Helper()
	dues := make([]int64, duePartitions)
	for i := range dues {
		dues[i] = time.Now().Add(ahead).UnixMilli()
	}
	fences := d.schedule(ctx, t, dues)
	consume(t, d.addr, d.topic, dueRecords+duePartitions)
	return fences
}
