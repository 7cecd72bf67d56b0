package replication

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// grow gives the node's topic more partitions.
func (n *node) grow(to int32) {
	n.t.Helper()
	topic, err := n.AddPartitions(context.Background(), GrowSpec{ID: n.topic.ID, Partitions: to}, false)
	if err != nil {
		n.t.Fatal(err)
	}
	n.topic = topic
}

// TestIDsSurviveTopicGrowth uses new partitions to replace, cancel and repeat records that were
// accepted when the topic had one partition, also after a power cut.
func TestIDsSurviveTopicGrowth(t *testing.T) {
	n := startWide(t, 1)
	n.sendAcked(0, "old", inAMinute, scheduleID)
	n.sendAcked(0, "gone", inAMinute, "chronos-schedule-id=gone")
	n.sendAcked(0, "once", messageID)
	n.grow(3)
	n.sendAcked(2, "new", inAMinute, scheduleID)
	n.sendAcked(1, "again", messageID)
	n.powerCut()
	n.idle()
	n.sendAcked(1, "", "chronos-schedule-cancel=gone")
	n.grow(5)
	n.sendAcked(4, "last", inAMinute, scheduleID)
	n.clock.Advance(time.Minute)
	n.idle()
	n.wantAll("last", "once")
	if image := n.Image().Topic(n.topic.Name); len(image.Partitions) != 5 {
		t.Errorf("clients see %d partitions", len(image.Partitions))
	}
}

// TestNewPartitionsOfAPausedTopicArePaused also covers a power cut right after the partitions are
// added.
func TestNewPartitionsOfAPausedTopicArePaused(t *testing.T) {
	n := startWide(t, 1)
	pause := func(to bool) {
		t.Helper()
		if err := n.PauseTopic(context.Background(), n.topic.Name, to); err != nil {
			t.Fatal(err)
		}
	}
	pause(true)
	n.grow(2)
	n.powerCut()
	n.grow(3)
	for i := range int32(3) {
		n.sendTo(i, "later", inAMinute)
	}
	n.idle()
	n.clock.Advance(time.Hour)
	n.idle()
	n.wantAll()
	pause(false)
	n.idle()
	n.wantAll("later", "later", "later")
}

// TestCrashBeforeNewPartitionIsPaused covers a crash that leaves the new partition with an empty
// staging log.
func TestCrashBeforeNewPartitionIsPaused(t *testing.T) {
	n := startWide(t, 2)
	if err := errors.Join(n.at(0).Pause(t.Context(), true), n.at(1).EnsureSchedule()); err != nil {
		t.Fatal(err)
	}
	n.powerCut()
	n.sendAcked(1, "held", inAMinute)
	n.advance(time.Hour)
	n.wantAll()
}

// TestAddPartitionsWaitsForFastPath checks that AddPartitions waits for a batch that skipped the ID
// locks because the topic had one partition.
func TestAddPartitionsWaitsForFastPath(t *testing.T) {
	n := startWide(t, 1)
	onItsWay := partition.NewProbe(n.at(0)).BeginBatch()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	spec := GrowSpec{ID: n.topic.ID, Partitions: 2}
	if _, err := n.AddPartitions(ctx, spec, false); !errors.Is(err, context.Canceled) {
		t.Fatalf("AddPartitions = %v", err)
	}
	partition.NewProbe(n.at(0)).BeginBatch()() // This batch locks its IDs, so AddPartitions need not wait.
	onItsWay()
	n.grow(2)
}

func TestAddPartitionsUsesKafkaMessages(t *testing.T) {
	n := startWide(t, 2)
	for _, c := range []struct {
		spec GrowSpec
		err  error
		text string
	}{
		{GrowSpec{Partitions: 2}, metadata.ErrInvalidPartitions, "Topic already has 2 partition(s)."},
		{
			GrowSpec{Partitions: 1},
			metadata.ErrInvalidPartitions,
			"currently has 2 partition(s); 1 would not be an increase.",
		},
		{GrowSpec{Partitions: 20_000}, metadata.ErrInvalidPartitions, "the maximum is 10000"},
		{
			GrowSpec{Partitions: 4, Assignment: [][]int32{{1}}},
			metadata.ErrInvalidReplicaAssignment,
			"Attempted to add 2 additional partition(s), but only 1 assignment(s) were specified.",
		},
		{
			GrowSpec{Partitions: 3, Assignment: [][]int32{{7}}},
			metadata.ErrInvalidReplicaAssignment,
			"the only node is 0",
		},
		{GrowSpec{ID: metadata.TopicID{1}, Partitions: 3}, metadata.ErrUnknownTopicID, ""},
	} {
		if c.spec.ID.IsZero() {
			c.spec.ID = n.topic.ID
		}
		for _, validateOnly := range []bool{true, false} {
			_, err := n.AddPartitions(t.Context(), c.spec, validateOnly)
			if !errors.Is(err, c.err) || !strings.Contains(err.Error(), c.text) {
				t.Errorf("%+v: %v, want %v with %q", c.spec, err, c.err, c.text)
			}
		}
	}
	result, err := n.AddPartitions(t.Context(), GrowSpec{ID: n.topic.ID, Partitions: 3}, true)
	if err != nil || len(result.Partitions) != 3 || len(n.Image().Topic(n.topic.Name).Partitions) != 2 {
		t.Errorf("validate only: %v, %v", result, err)
	}
}

// TestAddPartitionsCrashAtEachStep crashes at each file operation. The topic must have all of the
// new partitions or none, and must remain usable and able to grow.
func TestAddPartitionsCrashAtEachStep(t *testing.T) {
	const stepsMax = 200
	for step := 1; ; step++ {
		n, disk, failures := startFaulty(t)
		n.sendAcked(0, "first")
		disk.Add(vfs.Fault{Nth: step, Err: vfs.ErrCrashed})
		_, err := n.AddPartitions(t.Context(), GrowSpec{ID: n.topic.ID, Partitions: 3}, false)
		if disk.Stats().Injected == 0 {
			if err != nil {
				t.Fatal(err)
			}
			if step < 5 {
				t.Errorf("a growth takes %d file operations", step)
			}
			return
		}
		if step > stepsMax {
			t.Fatal("a growth never ends")
		}
		_ = n.Close() // it has failed
		*failures = nil
		n.fs = n.fs.Crash(0.5, nil)
		disk = vfs.NewFaulty(n.fs)
		n.openOver(disk, failures)
		n.topic = n.Image().Topic("t")
		has := int32(len(n.topic.Partitions))
		if has != 1 && has != 3 || err == nil && has == 1 {
			t.Fatalf("killed at operation %d, it has %d partitions (%v)", step, has, err)
		}
		n.grow(4)
		for i := range int32(4) {
			n.sendAcked(i, "more")
		}
		n.wantAll("first", "more", "more", "more", "more")
		if err := n.Close(); err != nil || len(*failures) > 0 {
			t.Fatalf("%v, %v", err, *failures)
		}
	}
}
