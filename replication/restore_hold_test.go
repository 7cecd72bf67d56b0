package replication

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// stopAsRestored closes a node, and gives it the metadata of a backup that was taken now.
func (n *node) stopAsRestored(epoch batch.LeaderEpoch) {
	n.t.Helper()
	r := metadata.Restore{Backup: "b", TakenAt: clock.ToMs(n.clock.Now()), Epoch: epoch}
	data, err := n.store.Image().WithRestore(r).Encode()
	data, _, _ = bytes.Cut(data, []byte("\n"))
	data = bytes.Replace(data, []byte(`"applied":0`), fmt.Appendf(nil, `"applied":%d`, n.store.End()), 1)
	data = fmt.Appendf(data, "\n%08x\n", crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))
	if err := errors.Join(err, n.Close(), n.fs.WriteFileAtomic("/data/metadata/snapshot", data)); err != nil {
		n.t.Fatal(err)
	}
}

// restoreAfter starts a single node from a backup of its current state, once an outage has passed.
func (n *node) restoreAfter(outage time.Duration) {
	n.t.Helper()
	n.stopAsRestored(n.part().LeaderEpoch() + 1)
	n.clock.Advance(outage)
	n.open()
}

func (n *node) schedule(value string, headers ...string) {
	n.t.Helper()
	n.send(n.part(), "", value, headers...)
}

// scheduleMany schedules count records that are due in a second.
func (n *node) scheduleMany(p *partition.Partition, count int) {
	n.t.Helper()
	for chunk := range slices.Chunk(slices.Repeat([]rec{{"many", new(1000)}}, count), 200) {
		if _, err := p.Append(n.t.Context(), n.batch(-1, 0, chunk...), partition.AppendOptions{}); err != nil {
			n.t.Fatal(err)
		}
	}
}

// wantOverdue checks the preview, and returns the options that skip what it has counted.
func (n *node) wantOverdue(want string) FinishOptions {
	n.t.Helper()
	asOf := clock.ToMs(n.clock.Now())
	if got, err := n.CountOverdue(n.t.Context(), "", asOf); err != nil || fmt.Sprint(got) != want {
		n.t.Fatalf("the overdue records are %v, %v; want %s", got, err, want)
	}
	return FinishOptions{Skip: true, AsOf: asOf}
}

func (n *node) finishRestore(o FinishOptions, wantSkipped string) {
	n.t.Helper()
	if got, err := n.FinishRestore(n.t.Context(), o); err != nil || fmt.Sprint(got) != wantSkipped {
		n.t.Fatalf("the finish has skipped %v, %v; want %s", got, err, wantSkipped)
	}
	if n.Image().Restore() != nil {
		n.t.Fatal("the restore is not finished")
	}
}

func (n *node) passTime(d time.Duration) {
	n.t.Helper()
	n.clock.Advance(d)
	n.idle()
}

func TestARestoreHoldsDeliveriesUntilItIsFinished(t *testing.T) {
	n := startNode(t)
	n.schedule("second", batch.HeaderScheduleDelay, "90m")
	n.schedule("first", batch.HeaderScheduleDelay, "10m")
	n.schedule("hourly", batch.HeaderScheduleEvery, "1h", batch.HeaderScheduleDelay, "1h")
	n.schedule("cancelled", batch.HeaderScheduleDelay, "20m", batch.HeaderScheduleID, "c")
	n.schedule("future", batch.HeaderScheduleDelay, "100h")
	n.idle()
	n.restoreAfter(5*time.Hour + time.Minute)
	n.idle()
	n.wantOverdue("[{t 3 1}]")

	// Producers do not wait for the hold, even with a record that is due at once.
	ack := n.append(n.batch(-1, 0, rec{value: "plain"}, rec{"now", new(0)}))
	n.idle()
	if !ack.IsDone() {
		t.Fatal("the producer is not acknowledged")
	}
	n.execute(pending.Cancel, n.list(pending.Filter{Partition: -1, ID: "c"}, 1)[0], 0)
	n.powerCut()
	n.passTime(time.Minute)
	n.wantValues("plain")
	n.wantOverdue("[{t 2 1}]")

	n.finishRestore(FinishOptions{}, "[]")
	n.idle()
	n.wantValues("plain", "first", "hourly", "second", "now")
	n.powerCut()
	n.finishRestore(FinishOptions{Skip: true, AsOf: clock.ToMs(n.clock.Now())}, "[]")
	n.passTime(time.Hour)
	n.wantValues("plain", "first", "hourly", "second", "now", "hourly")
}

func TestARestoreHoldsRetention(t *testing.T) {
	for _, config := range []map[string]string{{"retention.ms": "60000"}, {"retention.bytes": "1"}} {
		n := startNode(t)
		config[metadata.ConfigInternalSegmentBytes] = "16384"
		var err error
		n.topic, err = n.CreateTopic(TopicSpec{Name: "r", Partitions: 1, ReplicationFactor: -1, Configs: config}, false)
		if err != nil {
			t.Fatal(err)
		}
		for range 4 {
			n.schedule(strings.Repeat("v", 10_000))
		}
		n.idle()
		n.restoreAfter(time.Hour)
		if err := n.Retain(); err != nil || n.part().LogStart() != 0 {
			t.Fatalf("%v: the held log starts at %d, %v", config, n.part().LogStart(), err)
		}
		n.finishRestore(FinishOptions{}, "[]")
		if err := n.Retain(); err != nil || n.part().LogStart() == 0 {
			t.Fatalf("%v: retention has not resumed: %v", config, err)
		}
	}
}

// Committed offsets, producers and tombstones expire by the same NowFor as message IDs.
func TestNothingExpiresWhileARestoreIsUnfinished(t *testing.T) {
	n := startNode(t)
	n.schedule("original", batch.HeaderMessageID, "m")
	n.idle()
	takenAt := clock.ToMs(n.clock.Now())
	n.restoreAfter(30 * 24 * time.Hour)
	n.SweepIDs()
	n.schedule("duplicate", batch.HeaderMessageID, "m")
	n.idle()
	n.wantValues("original")
	if now := n.Clock().NowFor(time.Hour); now != takenAt {
		t.Errorf("data has aged by %v", now.Sub(takenAt))
	}
	n.finishRestore(FinishOptions{}, "[]")
	n.schedule("after the expiry", batch.HeaderMessageID, "m")
	n.idle()
	n.wantValues("original", "after the expiry")
}

func TestASkipTakesOnlyWhatThePreviewCounted(t *testing.T) {
	n := startNode(t)
	n.schedule("overdue", batch.HeaderScheduleDelay, "10m")
	n.schedule("named", batch.HeaderScheduleDelay, "10m", batch.HeaderScheduleID, "named")
	n.schedule("due at the preview", batch.HeaderScheduleDelay, "2h")
	n.schedule("due after the preview", batch.HeaderScheduleDelay, "7200001")
	n.schedule("future", batch.HeaderScheduleDelay, "100h")
	n.idle()
	n.restoreAfter(time.Hour)
	n.schedule("new", batch.HeaderScheduleDelay, "1m")
	created, err := n.CreateTopic(TopicSpec{Name: "created", Partitions: 1, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.scheduleMany(n.partitionsOf(created)[0], 1) // Its leader epoch is below that of the restore.
	n.passTime(time.Hour)
	skip := n.wantOverdue("[{t 3 0}]")
	n.passTime(time.Hour)
	n.finishRestore(skip, "[{t 3 0}]")
	n.idle()
	n.wantValues("new", "due after the preview")
	if left := n.list(pending.Filter{Partition: -1}, 10); len(left) != 1 {
		t.Errorf("the pending records are %+v", left)
	}
	if err := n.CheckIndex("/scratch"); err != nil {
		t.Error(err)
	}
}

func TestASkipLeavesTheBacklogOfAPausedTopic(t *testing.T) {
	n := startNode(t)
	n.schedule("held", batch.HeaderScheduleDelay, "1m")
	pause := func(isPaused bool) {
		if err := n.part().Pause(t.Context(), isPaused); err != nil {
			t.Fatal(err)
		}
		n.idle()
	}
	pause(true)
	n.restoreAfter(time.Hour)
	n.finishRestore(n.wantOverdue("[]"), "[]")
	n.passTime(time.Second)
	n.wantValues()
	pause(false)
	n.wantValues("held")
}

func TestASkipAsOfTheFutureSkipsOnlyWhatIsDue(t *testing.T) {
	n := startNode(t)
	n.schedule("future", batch.HeaderScheduleDelay, "2h")
	n.idle()
	n.restoreAfter(time.Hour)
	n.finishRestore(FinishOptions{Skip: true, AsOf: clock.ToMs(n.clock.Now().Add(24 * time.Hour))}, "[]")
	n.passTime(time.Hour)
	n.wantValues("future")
}

func TestASkippedRecurringRecordGoesOnWithItsNextRun(t *testing.T) {
	after := func(d time.Duration) string { return fmt.Sprint(1_700_000_000_000 + d.Milliseconds()) }
	for name, c := range map[string]struct {
		headers []string
		want    string // the hours at which it is delivered; the outage lasts from 1:00 to 4:30
	}{
		"endless":          {nil, "[1 5 6 7 8]"},
		"with a count":     {[]string{batch.HeaderScheduleCount, "3"}, "[1 5 6]"},
		"with a later end": {[]string{batch.HeaderScheduleUntil, after(6 * time.Hour)}, "[1 5 6]"},
		"that has ended":   {[]string{batch.HeaderScheduleUntil, after(4 * time.Hour)}, "[1]"},
	} {
		// The backup may have the first delivery without the command that sets the next run.
		for _, hasNext := range []bool{true, false} {
			t.Run(fmt.Sprint(name, hasNext), func(t *testing.T) {
				n := startNode(t)
				n.schedule("job", append(c.headers, batch.HeaderScheduleID, "job",
					batch.HeaderScheduleEvery, "1h", batch.HeaderScheduleDelay, "1h")...)
				n.idle()
				n.clock.Advance(time.Hour)
				if _, err := n.DeliverOnce(); err != nil {
					t.Fatal(err)
				}
				if hasNext {
					n.idle()
				}
				n.restoreAfter(3*time.Hour + 30*time.Minute)
				if _, err := n.FinishRestore(t.Context(), n.wantOverdue("[{t 0 1}]")); err != nil {
					t.Fatal(err)
				}
				n.powerCut()
				hours := []float64{1}
				for hour := 4.5; hour <= 8; hour += 0.5 {
					n.idle()
					hours = append(hours, slices.Repeat([]float64{hour}, len(n.values())-len(hours))...)
					n.clock.Advance(30 * time.Minute)
				}
				if err := n.CheckIndex("/scratch"); err != nil || fmt.Sprint(hours) != c.want {
					t.Errorf("it is delivered at %v, want %s; %v", hours, c.want, err)
				}
			})
		}
	}
}

// endsWhen is a context that reports its end once a condition holds.
type endsWhen struct {
	context.Context
	cond func() bool
}

func (c endsWhen) Err() error {
	if c.cond() {
		return context.Canceled
	}
	return nil
}

// interruptSkip runs a skip until it has cancelled some of the records of p, but not all.
func (n *node) interruptSkip(p *partition.Partition, o FinishOptions) (left int64) {
	n.t.Helper()
	all := p.Schedule().Pending()
	_, err := n.FinishRestore(endsWhen{context.Background(), func() bool { return p.Schedule().Pending() < all }}, o)
	if left = p.Schedule().Pending(); !errors.Is(err, context.Canceled) || left == 0 || n.Image().Restore() == nil {
		n.t.Fatalf("the interrupted skip leaves %d records and the restore %v: %v", left, n.Image().Restore(), err)
	}
	return left
}

func TestASkipIsRepeatedAfterACrash(t *testing.T) {
	seeds.Long(t)
	n := startNode(t)
	n.scheduleMany(n.part(), 40_000)
	n.idle()
	n.restoreAfter(time.Hour)
	skip := n.wantOverdue("[{t 40000 0}]")
	left := fmt.Sprintf("[{t %d 0}]", n.interruptSkip(n.part(), skip))
	n.powerCut()
	n.idle()
	n.wantOverdue(left)
	n.finishRestore(skip, left)
	n.powerCut()
	n.idle()
	n.wantValues()
}

func TestASkipCoversMorePartitionsThanOneRound(t *testing.T) {
	n := startNode(t)
	wide, err := n.CreateTopic(TopicSpec{Name: "wide", Partitions: 520, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range n.partitionsOf(wide) {
		n.scheduleMany(p, 1)
	}
	n.scheduleMany(n.part(), 100)
	n.idle()
	n.restoreAfter(time.Hour)
	const all = "[{t 100 0} {wide 520 0}]"
	n.finishRestore(n.wantOverdue(all), all)
}

func TestASkipNeedsEveryPartition(t *testing.T) {
	n := startNode(t)
	n.scheduleMany(n.part(), 1)
	n.idle()
	n.restoreAfter(time.Hour)
	skip := n.wantOverdue("[{t 1 0}]")
	takeOffline(n.part())
	_, countErr := n.CountOverdue(t.Context(), "", skip.AsOf)
	_, err := n.FinishRestore(t.Context(), skip)
	if !errors.Is(countErr, partition.ErrOffline) || !errors.Is(err, partition.ErrOffline) || n.Image().Restore() == nil {
		t.Fatalf("the count gives %v, and the skip %v", countErr, err)
	}
	n.finishRestore(FinishOptions{}, "[]") // Delivering loses nothing, so it needs no partition.
}

func TestAClusterHoldsAndSkipsAcrossLeaders(t *testing.T) {
	seeds.Long(t)
	c := startTrio(t)
	c.leader.scheduleMany(c.leader.part(), 40_000)
	c.leader.schedule("after the preview", batch.HeaderScheduleDelay, "61m")
	c.leader.idle()
	c.catchUp()
	epoch := c.leader.part().LeaderEpoch() + 1
	for _, n := range c.nodes {
		n.stopAsRestored(epoch)
	}
	c.leader.clock.Advance(time.Hour)
	c.leader, c.network = nil, nil
	c.reopenAll()
	c.elect().idle()
	skip := c.followers()[0].wantOverdue("[{t 40000 0}]")
	c.leader.schedule("new", batch.HeaderScheduleDelay, "0")
	c.leader.idle()
	left := c.followers()[0].interruptSkip(c.leader.part(), skip)

	c.failOver(rand.New(rand.NewPCG(1, 2))).passTime(time.Minute)
	c.leader.wantValues()
	c.followers()[0].finishRestore(skip, fmt.Sprintf("[{t %d 0}]", left-2))
	c.leader.idle()
	c.leader.wantValues("new", "after the preview")
	for _, n := range c.nodes {
		if n.IsHeld() {
			t.Errorf("broker %d is still held", n.NodeID())
		}
	}
}

// reopenAll starts all brokers of a stopped trio.
func (c *trio) reopenAll() {
	c.t.Helper()
	for _, n := range c.nodes {
		c.must(c.open(n))
	}
}
