package replication

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// tend does the background work of a few minutes.
func (n *node) tend() {
	n.t.Helper()
	for range 2 {
		n.noError(n.CheckpointAll())
		n.CleanStaging()
		n.idle()
	}
}

func (n *node) tendFor(d time.Duration) {
	n.t.Helper()
	n.tend()
	for range d / (12 * time.Hour) {
		for _, hours := range []time.Duration{1, 10, 1} { // Some work follows other work by an hour.
			n.advance(hours * time.Hour)
			n.tend()
		}
	}
}

// wantOnDisk checks which of the texts any file has. TestFinishedIDsLeaveTheIndex covers IDs in the index.
func (n *node) wantOnDisk(texts []string, want ...string) {
	n.t.Helper()
	n.noError(n.eraser.erase(n.t.Context()))
	for _, text := range texts {
		files := slices.DeleteFunc(filesWith(n.fs, "/data", text), func(path string) bool {
			return strings.HasSuffix(text, "-id") && strings.HasPrefix(path, "/data/index/")
		})
		if len(files) > 0 != slices.Contains(want, text) {
			n.t.Fatalf("node %d has %q in %q, and should have only %q", n.NodeID(), text, files, want)
		}
	}
}

var secrets = []string{"delivered-value", "delivered-id", "cancelled-value", "cancelled-id", "pending-value"}

// finishSecrets leaves only the last of the secrets in a visible or pending record.
func (n *node) finishSecrets() {
	n.t.Helper()
	n.sendAcked(0, "cancelled-value", inAMinute, "chronos-schedule-id=cancelled-id")
	n.sendAcked(0, "pending-value", "chronos-schedule-delay=2592000000")
	n.sendAcked(0, "delivered-value", dueNow, "chronos-schedule-id=delivered-id")
	n.sendAcked(0, "", "chronos-schedule-cancel=cancelled-id")
	_, err := n.part().DeleteRecords(n.t.Context(), partition.BeforeHighWatermark)
	n.noError(err)
}

func TestFinishedIDsLeaveTheIndex(t *testing.T) {
	n := startNode(t)
	n.finishSecrets()
	n.tendFor(9 * day)
	for range eraseAllEvery {
		n.noError(n.eraser.erase(t.Context()))
	}
	n.restart() // This waits until Pebble has removed its obsolete files.
	for _, id := range []string{"delivered-id", "cancelled-id"} {
		if files := filesWith(n.fs, "/data", id); len(files) > 0 {
			t.Errorf("%s is still in %q", id, files)
		}
	}
}

func TestFinishedRecordsLeaveAnIdleStagingLog(t *testing.T) {
	for name, upset := range map[string]func(*node){
		"running": (*node).idle, "restart": (*node).restart, "power cut": (*node).powerCut,
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t)
			n.finishSecrets()
			n.tend()
			n.wantOnDisk(secrets, secrets...)
			upset(n)
			n.tendFor(day)
			n.wantOnDisk(secrets, "pending-value", "delivered-id", "cancelled-id") // History has the IDs.
			upset(n)
			n.tendFor(8 * day)
			n.wantOnDisk(secrets, "pending-value")

			upset(n)
			staged := partition.NewProbe(n.part()).Log(progress.Staging)
			end, segments := staged.End(), staged.SealedSegments()
			n.tendFor(3 * day)
			if staged.End() != end || !slices.Equal(staged.SealedSegments(), segments) {
				t.Error("a staging log without finished records was cleaned again")
			}
			n.noError(n.CheckIndex("/scratch"))
			n.advance(30 * day)
			n.wantValues("pending-value")
		})
	}
}

func TestAFewFinishedRecordsLeaveSealedSegmentsAndSortedCopies(t *testing.T) {
	n := startNode(t)
	n.appendAcked(n.batch(-1, -1, rec{"delivered-value", new(10_000)}, rec{"later", new(864_000_000)}))
	value := strings.Repeat(".", 7000)
	for range 30 {
		n.appendAcked(n.batch(-1, -1, rec{value, new(432_000_000)}, rec{value, new(864_000_000)}))
	}
	n.tend()
	if n.Metrics().Schedules.SortedBytes == 0 {
		t.Fatal("the records have no sorted copies")
	}
	n.advance(time.Minute)
	_, err := n.part().DeleteRecords(t.Context(), partition.BeforeHighWatermark)
	n.noError(err)
	n.tendFor(day)
	n.wantOnDisk([]string{"delivered-value"})
	n.advance(10 * day)
	if got := len(n.values()); got != 61 {
		t.Errorf("%d records were delivered, want 61", got)
	}
}

func TestIDsThatMustStayCauseNoDailyPass(t *testing.T) {
	n := startQueued(t, 1)
	n.sendAcked(0, "dead", dueNow, "chronos-schedule-id=dead-id", "chronos-message-id=m")
	n.sendAcked(0, "", "chronos-schedule-cancel=dead-id")
	_, err := n.part().PinJobs(t.Context(), []string{"dead-id"})
	n.noError(err)
	n.setReplays(0)
	n.tendFor(10 * day)
	staged := partition.NewProbe(n.part()).Log(progress.Staging)
	end := staged.End()
	n.tendFor(3 * day)
	if staged.End() != end {
		t.Error("a staging log with only needed IDs was cleaned again")
	}
	n.wantVoid("dead")

	_, err = n.part().DeleteRecords(t.Context(), partition.BeforeHighWatermark)
	n.noError(err)
	n.setReplays(1)
	n.tendFor(day)
	n.wantOnDisk([]string{"dead-id"})
}

// One follower checks its log before the leader, and the other one after it.
func TestFinishedRecordsLeaveEveryReplicaOfAnIdleStagingLog(t *testing.T) {
	c := startTrioWith(t, 1, TopicSpec{Partitions: 1, Configs: map[string]string{metadata.ConfigScheduleHistory: "0"}})
	c.leader.finishSecrets()
	order := slices.Insert(c.followers(), 1, c.leader)
	tendAll := func() map[int32]int {
		segments := map[int32]int{}
		for _, n := range slices.Concat(order, order) {
			c.stepFollower(n)
			n.tend()
			segments[n.NodeID()] = partition.NewProbe(n.part()).Log(progress.Staging).Segments()
		}
		return segments
	}
	tendAll()
	c.leader.advance(time.Hour)
	tendAll()
	c.leader.advance(59 * time.Minute)
	tendAll()
	for _, n := range order { // A follower that was away for this long could still catch up.
		if l := partition.NewProbe(n.part()).Log(progress.Staging); max(l.Start(), l.GapsBelow()) > 0 {
			t.Fatalf("node %d has cleaned batches that are less than an hour old", n.NodeID())
		}
	}
	c.leader.advance(time.Minute)
	erased := tendAll()
	end := partition.NewProbe(c.leader.part()).Log(progress.Staging).End()
	for _, n := range order {
		n.wantOnDisk(secrets, "pending-value")
	}
	c.leader.advance(2 * day)
	tendAll()
	c.leader.advance(time.Hour)
	if got := tendAll(); !maps.Equal(got, erased) ||
		partition.NewProbe(c.leader.part()).Log(progress.Staging).End() != end {
		t.Errorf("staging logs without finished records were cleaned again: %v segments after %v", got, erased)
	}
	c.powerCut(order[2])
	c.transferTo(order[2])
	c.leader.noError(c.leader.CheckIndex("/scratch"))
	c.leader.advance(30 * day)
	c.leader.wantValues("pending-value")
}
