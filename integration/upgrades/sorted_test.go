package upgrades

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/datadir"
)

const (
	reminderCount = 1_000_000
	// reminderPatience bounds each phase of the test.
	reminderPatience = 5 * time.Minute
)

// reminders is a single node with one topic of scattered records.
type reminders struct {
	*testing.T
	s       *harness.Server
	current string // path of this version's binary
}

// TestReleasedRemindersAreSortedAndDelivered takes a million pending records from 0.3.0 to this
// version, directly and through 0.6.0. The topic is paused until then, so the machine's speed does not matter.
func TestReleasedRemindersAreSortedAndDelivered(t *testing.T) {
	seeds.Long(t)
	current, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	for name, sorter := range map[string]string{"this version": current, "0.6.0": harness.BuildReleased(t, commit060)} {
		t.Run("sorted by "+name, func(t *testing.T) { sortAndDeliver(t, sorter, current) })
	}
}

func sortAndDeliver(t *testing.T, sorter, current string) {
	r := reminders{t, harness.Prepare(t, harness.Options{}), current}
	r.s.UseBinary(harness.BuildReleased(t, commit030))
	r.s.Up()
	r.ask("topic", "create", "reminders", "--partitions", "4")
	r.ask("schedule", "pause", "reminders")
	r.produce()

	r.restartAs(sorter)
	r.await("chronos_sorted_bytes", func(n float64) bool { return n > 100*reminderCount })
	r.await("chronos_unsorted_bytes", func(n float64) bool { return n == 0 })
	r.run(sorter, "backup", "create", t.TempDir())
	r.s.Stop()
	r.ask("log", "verify", "--data-dir", r.s.DataDir())
	r.ask("log", "dump", "--count", "1", r.s.DataDir())
	if len(r.sortedFiles()) == 0 {
		t.Fatal("the directory has no sorted files")
	}

	r.restartAs(current)
	r.ask("schedule", "resume", "reminders")
	r.consume(reminderCount, reminderValue)
	r.ask("topic", "delete", "reminders")
	r.must(harness.Eventually(reminderPatience, func() error {
		if left := r.sortedFiles(); len(left) > 0 {
			return fmt.Errorf("the deleted topic has left %v", left)
		}
		return nil
	}))
}

// The index of version 0.4.0 has IDs without their entries.
func TestReleasedRemindersAreCancelledAndReplaced(t *testing.T) {
	seeds.Long(t)
	current, err := harness.Binary()
	r := reminders{t, harness.Prepare(t, harness.Options{}), current}
	r.must(err)
	r.s.UseBinary(harness.BuildReleased(t, commit040))
	r.s.Up()
	r.ask("topic", "create", "reminders", "--partitions", "4")
	r.ask("schedule", "pause", "reminders")
	r.produce()

	r.restartAs(current)
	c := r.client()
	defer c.Close()
	first := kgo.AbortingFirstErrPromise(c)
	for i := 0; i < reminderCount; i += 10 {
		cancel, replace := kgo.KeyStringRecord(strconv.Itoa(i), ""), kgo.KeyStringRecord(strconv.Itoa(i+1), "replaced")
		cancel.Headers = []kgo.RecordHeader{{Key: batch.HeaderScheduleCancel, Value: cancel.Key}}
		replace.Headers = []kgo.RecordHeader{
			{Key: batch.HeaderScheduleID, Value: replace.Key}, {Key: batch.HeaderScheduleDelay, Value: []byte("1s")},
		}
		c.Produce(t.Context(), cancel, first.Promise())
		c.Produce(t.Context(), replace, first.Promise())
	}
	r.must(first.Err())
	r.ask("schedule", "resume", "reminders")
	r.consume(reminderCount/10*9, func(i int) string {
		return []string{"no delivery", "replaced", reminderValue(i)}[min(i%10, 2)]
	})
}

func (r reminders) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r reminders) run(binary string, args ...string) {
	r.Helper()
	cmd := exec.CommandContext(r.Context(), binary, args...)
	cmd.Env = append(cmd.Environ(), "CHRONOS_BOOTSTRAP="+r.s.Addr())
	if out, err := cmd.CombinedOutput(); err != nil {
		r.Fatalf("%s: %v: %s", cmd, err, out)
	}
}

func (r reminders) ask(args ...string) { r.run(r.current, args...) }

func (r reminders) sortedFiles() []string {
	names, err := filepath.Glob(filepath.Join(r.s.DataDir(), datadir.Topics, "*", datadir.Sorted, "*"))
	r.must(err)
	return names
}

func (r reminders) await(metric string, isReached func(n float64) bool) {
	r.Helper()
	r.must(harness.Eventually(reminderPatience, func() error {
		n, err := r.s.Metrics().Sum(metric)
		r.must(err)
		if !isReached(n) {
			return fmt.Errorf("%s is %v", metric, n)
		}
		return nil
	}))
}

func (r reminders) restartAs(binary string) {
	if r.s.Process() != nil {
		r.s.Stop()
	}
	r.s.UseBinary(binary)
	r.s.Up()
	r.await("chronos_pending_records", func(n float64) bool { return n == reminderCount })
}

func (r reminders) client(more ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(more, kgo.SeedBrokers(r.s.Addr()), kgo.DefaultProduceTopic("reminders"))...)
	r.must(err)
	return c
}

func reminderValue(i int) string { return fmt.Sprintf("%050d", i) }

func (r reminders) produce() {
	c := r.client()
	defer c.Close()
	first := kgo.AbortingFirstErrPromise(c)
	for i := range reminderCount {
		record := kgo.KeyStringRecord(strconv.Itoa(i), reminderValue(i))
		record.Headers = []kgo.RecordHeader{
			{Key: batch.HeaderScheduleID, Value: record.Key},
			{Key: batch.HeaderScheduleDelay, Value: fmt.Appendf(nil, "%dms", 4000+i*3821%10_000)},
		}
		c.Produce(r.Context(), record, first.Promise())
	}
	r.must(first.Err())
}

// consume reads the topic after its last delivery, and expects count records, each once.
func (r reminders) consume(count int, valueOf func(i int) string) {
	r.await("chronos_pending_records", func(n float64) bool { return n == 0 })
	c := r.client(kgo.ConsumeTopics("reminders"))
	defer c.Close()
	ctx, cancel := context.WithTimeout(r.Context(), reminderPatience)
	defer cancel()
	seen, unread := make([]bool, reminderCount), map[int32]int64{}
	for n := 0; n < count; {
		fetches := c.PollFetches(ctx)
		r.must(fetches.Err())
		fetches.EachPartition(func(p kgo.FetchTopicPartition) {
			for _, record := range p.Records {
				i, err := strconv.Atoi(string(record.Key))
				if err != nil || seen[i] || string(record.Value) != valueOf(i) {
					r.Fatalf("record %q is repeated, or has the wrong value %q", record.Key, record.Value)
				}
				seen[i], n, unread[p.Partition] = true, n+1, p.HighWatermark-record.Offset-1
			}
		})
	}
	for partition, n := range unread {
		if n > 0 {
			r.Errorf("partition %d has %d further records", partition, n)
		}
	}
}
