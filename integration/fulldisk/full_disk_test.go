package fulldisk

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/operator"
	"github.com/chronosdb/chronosdb/integration/support/workload"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

func TestMain(m *testing.M) { harness.Main(m) }

const (
	smallDiskBytes = 320 << 20
	// A bulk topic is larger than half a reserve, so that a full follower cannot keep up with it.
	bulkRecords, bulkRecordBytes = 180, 128 << 10
)

// smallDisks is a world whose first three brokers have small disks.
type smallDisks struct {
	*operator.Operator
	disks  []*harness.SmallDisk
	client *kgo.Client
	bulks  map[string][]*kgo.Record // as first acknowledged
}

func newSmallDisks(t *testing.T) *smallDisks {
	w := &smallDisks{Operator: &operator.Operator{World: workload.New(t, seeds.New(t), *operator.Timeout)}}
	var dirs []string
	for range 3 {
		disk := harness.NewSmallDisk(t, smallDiskBytes)
		w.disks, dirs = append(w.disks, disk), append(dirs, filepath.Join(disk.Dir, "data"))
	}
	c := harness.PrepareCluster(t, dirs, append(slices.Clone(operator.ServerFlags), "--journal-size", "64MiB")...)
	c.UpAll()
	w.Connect(c)
	w.client, w.bulks = w.Client(), map[string][]*kgo.Record{}
	return w
}

func bulkOf(topic string) (records []*kgo.Record) {
	for i := range int32(bulkRecords) {
		value := make([]byte, bulkRecordBytes)
		_, _ = rand.Read(value) // It cannot fail.
		records = append(records, &kgo.Record{Topic: topic, Partition: i % workload.Partitions, Value: value})
	}
	return records
}

func (w *smallDisks) createBulk(topic string) {
	w.Create(topic)
	w.bulks[topic] = bulkOf(topic)
	w.ProduceAll(w.client, w.bulks[topic])
}

// wantBulk checks that every replica of a topic has the records of createBulk.
func (w *smallDisks) wantBulk(topic string) {
	w.Helper()
	w.Await(func() error {
		got, err := w.ReadAll(topic)
		for _, want := range w.bulks[topic] {
			if err == nil && !slices.ContainsFunc(got, func(r *kgo.Record) bool {
				return r.Partition == want.Partition && r.Offset == want.Offset && bytes.Equal(r.Value, want.Value)
			}) {
				err = fmt.Errorf("%s-%d lacks the record at offset %d", topic, want.Partition, want.Offset)
			}
		}
		return err
	})
}

// awaitRefusal waits until a change that needs a full disk is refused. Replica groups fall behind one by one.
func (w *smallDisks) awaitRefusal(words string) {
	w.Helper()
	w.Await(func() error {
		out, err := w.Outcome(w.Spawn(1, words+" --dry-run"))
		if err == nil || !strings.Contains(out, "add a broker and give it those replicas with chronos topic move") {
			return fmt.Errorf("chronos %s is not refused: %s", words, out)
		}
		return nil
	})
}

// kafka runs a command that uses the Kafka protocol.
func (w *smallDisks) kafka(words string) {
	w.Helper()
	w.LogStep("chronos %s", words)
	binary, err := harness.Binary()
	w.Must(err)
	args := append(strings.Fields(words), "--bootstrap", strings.Join(w.Addrs(), ","))
	p, err := harness.Launch{Binary: binary, Args: args}.Spawn()
	w.Must(err)
	_, err = w.Outcome(p)
	w.Must(err)
}

// awaitFull waits until the brokers report that their disks are full, or that they are not.
func (w *smallDisks) awaitFull(want bool, nodes ...int32) {
	w.Helper()
	for _, node := range nodes {
		w.Await(func() error {
			if level := w.Broker(node).Metrics()["chronos_disk_level"]; level >= 2 != want {
				return fmt.Errorf("broker %d has the disk level %v with %d bytes free", node, level, w.disks[node-1].Free())
			}
			return nil
		})
	}
}

func (w *smallDisks) checkFull(least int) error {
	full := 0
	for _, broker := range w.Brokers[:len(w.disks)] {
		if broker.Metrics()["chronos_disk_level"] >= 2 {
			full++
		}
	}
	if full < least {
		return fmt.Errorf("%d disks are full, want %d", full, least)
	}
	return nil
}

// fillByProducing produces until records are refused. Two full disks do that, so the third may never fill.
func (w *smallDisks) fillByProducing(topic string) {
	w.LogStep("producers fill the disks")
	for _, disk := range w.disks {
		disk.Leave(4 << 20)
	}
	w.Await(func() error {
		err := w.checkFull(2)
		if err != nil && w.client.BufferedProduceRecords() == 0 {
			for _, r := range bulkOf(topic)[:bulkRecords/3] {
				w.client.Produce(w.Ctx, r, nil)
			}
		}
		return err
	})
}

// freeIfFailed lets the workload of a failed test end, whose producers would wait for space forever.
func (w *smallDisks) freeIfFailed() {
	for i := 0; w.Failed() && i < len(w.disks); i++ {
		w.disks[i].Leave(smallDiskBytes) // This creates the ballast if there is none.
		w.disks[i].DropBallast()
	}
}

// fillAll lets another program take every free byte.
func (w *smallDisks) fillAll() {
	w.LogStep("all disks fill")
	harness.FillUntil(w.T, func() error { return w.checkFull(len(w.disks)) }, w.disks...)
	refused := w.Client(kgo.RecordRetries(1), kgo.DisableIdempotentWrite())
	w.Await(func() error {
		err := refused.ProduceSync(w.Ctx, &kgo.Record{Topic: "probe"}).FirstErr()
		if err == nil {
			w.Fatal("a full cluster has accepted a record")
		}
		if errors.Is(err, kerr.KafkaStorageError) {
			return nil
		}
		return err
	})
}

// expectFreed checks that a remedy frees all disks, and that the workload goes on without a restart.
func (w *smallDisks) expectFreed() {
	w.Helper()
	w.awaitFull(false, 1, 2, 3)
	w.AwaitHealthy()
}

// TestFullDisks fills one disk and then all disks under the mixed workload, and applies each remedy
// of the manual. Retention has its default interval of five minutes.
func TestFullDisks(t *testing.T) {
	harness.Parallel(t)
	w := newSmallDisks(t)
	w.Create("probe")
	w.prepareUpkeep()
	w.UnderLoad(func() {
		defer w.freeIfFailed()
		w.createBulk("old")
		w.LogStep("the disk of broker 3 fills, and the others go on")
		w.disks[2].Leave(1 << 20)
		w.createBulk("expired")
		w.awaitFull(true, 3)
		w.awaitLeftBehind(3)
		w.AwaitProgress()
		w.kafka("topic alter old --config retention.ms=1")
		w.kafka("topic alter expired --config retention.ms=1")
		w.expectFreed()
		w.disks[2].DropBallast()
		w.kafka("topic alter expired --config retention.ms=-1")
		w.ProduceAll(w.client, bulkOf("expired"))
		for _, topic := range []string{"trimmed", "deleted", "moved"} {
			w.createBulk(topic)
		}

		w.fillByProducing("expired")
		w.kafka("topic alter expired --config retention.ms=1")
		w.expectFreed()
		w.Must(w.client.Flush(w.Ctx))
		w.kafka("topic alter expired --config retention.ms=-1") // The flushed records must not free the next full disk.

		w.fillAll()
		w.Broker(1).Kill()
		w.expectUpkeep()
		w.Broker(1).Up()
		w.Do("backup create %s", t.TempDir())
		w.deleteRecords("trimmed")
		w.expectFreed()

		w.fillAll()
		w.kafka("topic delete deleted --yes")
		w.expectFreed()

		w.fillAll()
		w.LogStep("the operator frees the disks of brokers 1 and 2")
		w.disks[0].DropBallast()
		w.disks[1].DropBallast()
		w.AwaitProgress()
		w.createBulk("new")
		w.awaitLeftBehind(3)
		w.awaitRefusal("topic replicas moved 1")
		w.Do("topic move moved --partition 0,1,2,3,4,5 --to 1,2,%d", w.AddBroker())
		w.expectFreed()
		w.disks[2].DropBallast()
		w.Do("topic replicas moved 1 --yes")
		w.AwaitSettled()
		w.wantBulk("moved")
		w.wantBulk("new")
	})
}

func (w *smallDisks) awaitLeftBehind(node int32) {
	w.Helper()
	w.AwaitStatus(func(s operator.Status) error {
		for _, g := range s.Groups {
			for _, m := range g.Members {
				if m.Node == node && m.State == "copying" {
					return nil
				}
			}
		}
		return fmt.Errorf("broker %d has not fallen behind", node)
	})
}

func (w *smallDisks) deleteRecords(topic string) {
	w.LogStep("DeleteRecords empties %s", topic)
	var all kadm.Offsets
	for i := range int32(workload.Partitions) {
		all.AddOffset(topic, i, -1, -1)
	}
	w.Must(w.RetryAdmin(nil, func(ctx context.Context) error {
		results, err := w.Admin.DeleteRecords(ctx, all)
		return errors.Join(err, results.Error())
	}))
}

const upkeepJobs = 12

// prepareUpkeep stores what expectUpkeep needs: jobs, and pending records to cancel.
func (w *smallDisks) prepareUpkeep() {
	w.kafka("queue create jobs")
	var records []*kgo.Record
	for i := range int32(upkeepJobs) {
		records = append(records, &kgo.Record{Topic: "jobs", Partition: i % workload.Partitions, Value: []byte("job")})
	}
	for _, id := range []string{"by-header", "by-command"} {
		records = append(records, &kgo.Record{Topic: "probe", Headers: []kgo.RecordHeader{
			{Key: "chronos-schedule-delay", Value: []byte("1d")}, {Key: workload.HeaderID, Value: []byte(id)},
		}})
	}
	w.ProduceAll(w.client, records)
}

// expectUpkeep checks that new consumers and workers of a full cluster can read, commit and
// acknowledge, and that both kinds of cancellation work. Verify finds a record that stays pending.
func (w *smallDisks) expectUpkeep() {
	ctx, cancel := context.WithTimeout(w.Ctx, *operator.Timeout)
	defer cancel()
	consumer := w.Client(kgo.ConsumerGroup("late"), kgo.ConsumeTopics("jobs"), kgo.DisableAutoCommit())
	for n := 0; n < upkeepJobs; w.Must(ctx.Err()) {
		n += consumer.PollFetches(ctx).NumRecords()
	}
	w.Must(consumer.CommitUncommittedOffsets(ctx))

	var acks []error
	worker := w.Client(kgo.ShareGroup("jobs"), kgo.ConsumeTopics("jobs"),
		kgo.ShareAckCallback(func(_ *kgo.Client, results kgo.ShareAckResults) { acks = append(acks, results.Error()) }))
	for n := 0; n < upkeepJobs; w.Must(worker.FlushAcks(ctx)) {
		for _, r := range worker.PollFetches(ctx).Records() {
			n++
			if n == 1 {
				r.Ack(kgo.AckReject) // Its dead letter has to wait.
			} else {
				r.Ack(kgo.AckAccept)
			}
		}
		w.Must(ctx.Err())
	}
	w.Must(errors.Join(acks...))

	w.ProduceAll(w.Client(), []*kgo.Record{{
		Topic: "probe", Partition: 1, Headers: []kgo.RecordHeader{{Key: workload.HeaderCancel, Value: []byte("by-header")}},
	}})
	_, err := w.Outcome(w.Spawn(2, "schedule cancel --topic probe --id by-command"))
	w.Must(err)
	w.LogStep("the full cluster has served consumers, workers and cancellations")
}
