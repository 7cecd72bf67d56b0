package backups

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

var pendingCount = flag.Int("backups.pending", 20_000, "pending records in the backup of TestManyPendingRecords")

// TestManyPendingRecords restores a single node to three brokers. The topic is paused, so that its
// records stay pending however long the backup takes.
func TestManyPendingRecords(t *testing.T) {
	harness.Parallel(t)
	const topic, produceBatch = "reminders", 10_000
	s, count, lap := store{location: t.TempDir()}, *pendingCount, time.Now()
	step := func(what string) {
		t.Helper()
		t.Logf("%s %d records: %s", what, count, time.Since(lap).Round(time.Millisecond))
		lap = time.Now()
	}
	w := attach(t, prepare(t, 1))
	run(w, fmt.Sprint("topic create ", topic, " --partitions ", workload.Partitions))
	run(w, "schedule pause "+topic)
	producer := w.Client(kgo.ProducerLinger(5 * time.Millisecond))
	for first := 0; first < count; first += produceBatch {
		var records []*kgo.Record
		for n := first; n < min(count, first+produceBatch); n++ {
			r := record(topic, strconv.Itoa(n), "chronos-schedule-delay", fmt.Sprint(1+n%500, "ms"))
			r.Partition = int32(n % workload.Partitions)
			records = append(records, r)
		}
		w.ProduceAll(producer, records)
	}
	step("produce")
	s.create(w).output()
	step("back up")
	w.Broker(1).Kill()

	c := prepare(t, 3)
	s.restore(t, c, s.newest(t))
	step("restore")
	w = attach(t, c)
	w.Await(func() error { return wantPending(w, count) })
	step("start with")
	finish(w)
	run(w, "schedule resume "+topic)
	isRead, read := make([]bool, count), 0
	for consumer := w.Client(kgo.ConsumeTopics(topic)); read < count; {
		ctx, cancel := context.WithTimeout(w.Ctx, *timeout)
		records := consumer.PollFetches(ctx).Records()
		if ctx.Err() != nil {
			t.Fatalf("%d records are delivered; the first missing one is %d", read, slices.Index(isRead, false))
		}
		cancel()
		for _, r := range records {
			n, err := strconv.Atoi(string(r.Value))
			if err != nil || n >= count || isRead[n] {
				t.Fatalf("the record %q is unknown, or was delivered twice", r.Value)
			}
			isRead[n] = true
		}
		read += len(records)
	}
	step("deliver")
	w.Await(func() error { return wantPending(w, 0) })
	ends, err := w.Admin.ListEndOffsets(w.Ctx, topic)
	w.Must(err)
	for _, end := range ends[topic] {
		read -= int(end.Offset)
	}
	if read != 0 {
		t.Errorf("the topic has %d more records than were pending", -read)
	}
}

func wantPending(w *workload.World, want int) error {
	total := 0.0
	for _, b := range w.Brokers {
		count, err := b.Metrics().Sum("chronos_pending_records")
		if err != nil {
			return err
		}
		total += count
	}
	return expect(int(total) == want, "%v records are pending, want %d", total, want)
}
