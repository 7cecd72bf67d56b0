package integration

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// Parameters of TestNoRedeliveryAfterCleanup.
const (
	cleanupRecords = 10_000
	cleanupKeys    = 50
	cleanupWindow  = 3 * time.Second // over which the records fall due
	// cleanupFillers records of cleanupFillBytes each roll the segments that contain deliveries.
	cleanupFillers   = 200
	cleanupFillBytes = 1000
	// cleanupStagingMax is the size of a few segments. The staged records take over a megabyte.
	cleanupStagingMax = 300_000
	// farDueMs is 2099-12-31T23:59:59Z. farMaxDelay is a maximum delay that allows this due time.
	farDueMs    = 4_102_444_799_000
	farMaxDelay = "3153600000000"
)

// cleanupMethods are the ways to remove delivered records from the partition log. The configs in
// begin turn the cleanup on, and those in end turn it off.
var cleanupMethods = []struct {
	name    string
	configs []string // initial topic configs
	begin   []kadm.AlterConfig
	end     []kadm.AlterConfig
}{
	{
		name:    "retention",
		configs: []string{"retention.ms", "-1"},
		begin:   []kadm.AlterConfig{{Name: "retention.ms", Value: new("1")}},
		end:     []kadm.AlterConfig{{Name: "retention.ms", Value: new("-1")}},
	},
	{
		name: "compaction",
		configs: []string{
			"cleanup.policy", "compact", "min.cleanable.dirty.ratio", "0.001",
			"min.compaction.lag.ms", "9000000000000000",
		},
		begin: []kadm.AlterConfig{{Name: "min.compaction.lag.ms", Value: new("0")}},
		end: []kadm.AlterConfig{
			{Name: "min.compaction.lag.ms", Value: new("9000000000000000")},
		},
	},
}

// TestNoRedeliveryAfterCleanup delivers 10,000 records while one more stays pending until 2099.
// Retention or compaction then removes every delivered record, and the test deletes the index and
// kills the server. Only the staging log still shows which records were delivered. None may be
// delivered again, and one must still be pending.
func TestNoRedeliveryAfterCleanup(t *testing.T) {
	for _, by := range cleanupMethods {
		t.Run(by.name, func(t *testing.T) {
			harness.Parallel(t)
			s := harness.Start(t, harness.Options{Args: []string{
				"--retention-check-interval", "100ms", "--compaction-check-interval", "100ms",
			}})
			topic := createTopic(t, s.Addr(), 1, append(by.configs, "internal.segment.bytes", "65536",
				"chronos.schedule.max.delay.ms", farMaxDelay)...)
			produceScheduled(t, s.Addr(), topic)
			consume(t, s.Addr(), topic, cleanupRecords)
			produceFillers(t, s.Addr(), topic)
			alterTopic(t, s.Addr(), topic, by.begin)
			awaitCleanup(t, s.Addr(), topic)
			alterTopic(t, s.Addr(), topic, by.end)
			awaitStagingFreed(t, s)
			checkOnePending(t, s)
			end := highWatermark(t, dial(t, s.Addr()), topic)

			loseIndexAndKill(t, s)
			checkOnePending(t, s)
			checkNoRedelivery(t, s, topic, end)
			s.Restart() // Check again with the rebuilt index.
			checkOnePending(t, s)
			checkNoRedelivery(t, s, topic, end+1)
		})
	}
}

// produceScheduled schedules records with repeating keys and random short delays, and among them
// the record for 2099.
func produceScheduled(t *testing.T, addr, topic string) {
	t.Helper()
	cl := newClient(t, addr, kgo.DefaultProduceTopic(topic), kgo.ProducerBatchMaxBytes(32<<10))
	rng := rand.New(rand.NewPCG(seeds.New(t), 0))
	records := make([]*kgo.Record, cleanupRecords+1)
	for i := range records {
		due := rng.Int64N(cleanupWindow.Milliseconds())
		headers := []kgo.RecordHeader{{Key: headerDelay, Value: fmt.Appendf(nil, "%dms", due)}}
		if i == cleanupRecords/2 {
			headers = []kgo.RecordHeader{{Key: headerTs, Value: fmt.Append(nil, int64(farDueMs))}}
		}
		records[i] = &kgo.Record{
			Key: fmt.Append(nil, "key-", i%cleanupKeys), Value: fmt.Append(nil, "value-", i), Headers: headers,
		}
	}
	produceSync(t, cl, records...)
}

// produceFillers writes a plain record for each key, so that compaction can remove the delivered
// records. It then writes enough data to roll the segments.
func produceFillers(t *testing.T, addr, topic string) {
	t.Helper()
	cl := newClient(t, addr, kgo.DefaultProduceTopic(topic), kgo.ProducerBatchMaxBytes(16<<10),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	var records []*kgo.Record
	for i := range cleanupKeys {
		records = append(records, &kgo.Record{Key: fmt.Append(nil, "key-", i), Value: []byte("last")})
	}
	for i := range cleanupFillers {
		records = append(records, &kgo.Record{Key: fmt.Append(nil, "fill-", i), Value: []byte(noise(cleanupFillBytes))})
	}
	produceSync(t, cl, records...)
}

// alterTopic changes configs of a topic.
func alterTopic(t *testing.T, addr, topic string, configs []kadm.AlterConfig) {
	t.Helper()
	altered, err := kadm.NewClient(newClient(t, addr)).AlterTopicConfigs(testContext(t), configs, topic)
	if err != nil || altered[0].Err != nil {
		t.Fatal(err, altered)
	}
}

// awaitCleanup waits until the partition log contains no delivered record.
func awaitCleanup(t *testing.T, addr, topic string) {
	t.Helper()
	c := dial(t, addr)
	ctx := testContext(t)
	for {
		next := listOffset(t, c, topic, -2)
		end := highWatermark(t, c, topic)
		left := 0
		for next < end {
			p := tryFetch(t, c, topic, next)
			if p.ErrorCode == kerr.OffsetOutOfRange.Code {
				left++ // The log start offset has passed next, so scan again.
				break
			}
			if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
				t.Fatalf("fetch from %d: %v", next, err)
			}
			batches, err := harness.SplitBatches(p.RecordBatches)
			if err != nil {
				t.Fatal(err)
			}
			if len(batches) == 0 {
				break // The remaining records were compacted or deleted.
			}
			for _, b := range batches {
				next = b.FirstOffset + int64(b.LastOffsetDelta) + 1
				if b.Attributes&harness.DeliveryBit != 0 {
					left += int(b.NumRecords)
				}
			}
		}
		if left == 0 {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("%d deliveries are still there", left)
		case <-time.After(clientRetry):
		}
	}
}

// awaitStagingFreed waits until the staging log has freed most of its space, although one record is
// still pending.
func awaitStagingFreed(t *testing.T, s *harness.Server) {
	t.Helper()
	ctx := testContext(t)
	for {
		bytes, ok := s.Metrics()[`chronos_log_bytes{log="staging"}`]
		if !ok {
			t.Fatal(harness.ErrNoMetric)
		}
		if bytes < cleanupStagingMax {
			return
		}
		select {
		case <-ctx.Done():
			t.Fatalf("the staging log still has %.0f bytes", bytes)
		case <-time.After(clientRetry):
		}
	}
}

// loseIndexAndKill deletes the index of the running server and kills the server. Before the
// restart, it deletes any index files written in between.
func loseIndexAndKill(t *testing.T, s *harness.Server) {
	t.Helper()
	index := filepath.Join(s.DataDir(), "index")
	if found, err := filepath.Glob(filepath.Join(index, "*")); err != nil || len(found) == 0 {
		t.Fatalf("there is no index in %s: %v", index, err)
	}
	first := os.RemoveAll(index) // This can fail if the server is creating a file there.
	s.Kill()
	if err := os.RemoveAll(index); err != nil {
		t.Fatal(errors.Join(first, err))
	}
	s.Up()
}

// checkOnePending checks that only the record for 2099 is pending.
func checkOnePending(t *testing.T, s *harness.Server) {
	t.Helper()
	pending, err := s.Metrics().Sum("chronos_pending_records")
	if err != nil || pending != 1 {
		t.Errorf("%v records are pending (%v), want 1", pending, err)
	}
	var page struct {
		Schedules []struct {
			DueMs int64 `json:"due_ms"`
			Key   string
		}
	}
	o := &operators{t: t, addr: s.HTTPAddr()}
	ctx := testContext(t)
	if _, err := o.retry(ctx, "GET", "/v1/schedules?limit=1000", "", &page); err != nil {
		t.Fatal(err)
	}
	want := fmt.Sprint("key-", cleanupRecords/2%cleanupKeys)
	if n := len(page.Schedules); n != 1 || page.Schedules[0].DueMs != farDueMs || page.Schedules[0].Key != want {
		t.Errorf("%d records are listed, such as %v; want that of 2099", n, page.Schedules[:min(n, 1)])
	}
}

// checkNoRedelivery schedules a record with a short delay and checks that it gets offset end. A
// redelivered record would be due earlier and would take that offset.
func checkNoRedelivery(t *testing.T, s *harness.Server, topic string, end int64) {
	t.Helper()
	if got := highWatermark(t, dial(t, s.Addr()), topic); got != end {
		t.Errorf("the partition ends at %d after the start, at %d before", got, end)
	}
	cl := newClient(t, s.Addr(), kgo.DefaultProduceTopic(topic))
	value := "fence-" + strconv.FormatInt(end, 10)
	produceSync(t, cl, &kgo.Record{
		Key: []byte("fence"), Value: []byte(value),
		Headers: []kgo.RecordHeader{{Key: headerDelay, Value: []byte("200ms")}},
	})
	reader := newClient(t, s.Addr(), kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{
		topic: {0: kgo.NewOffset().At(end)},
	}))
	got := poll(testContext(t), t, reader, 1)[0]
	if got.Offset != end || string(got.Value) != value {
		t.Errorf("offset %d has %q after the start, want %q at %d", got.Offset, got.Value, value, end)
	}
}
