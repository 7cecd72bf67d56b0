package replication

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/backup/intake"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

const (
	snapshotPath = "/data/metadata/" + metadata.SnapshotName
	statesLevel5 = `"level":5`
)

func (n *node) enable() {
	n.t.Helper()
	if ok, err := n.Enable(metadata.FeatureCutoffs); !ok || err != nil {
		n.t.Fatalf("Enable returns %v, %v", ok, err)
	}
}

// wantMark also checks the snapshot, which is all that keeps version 0.4.0 out.
func (n *node) wantMark(want bool) {
	n.t.Helper()
	text, _ := n.fs.ReadFile(snapshotPath) // A young node has none.
	if has := n.IsEnabled(metadata.FeatureCutoffs); has != want || bytes.Contains(text, []byte(statesLevel5)) != want {
		n.t.Fatalf("want a mark: %v; enabled: %v; the snapshot is %s", want, has, text)
	}
	if n.Image().IsCluster() {
		n.t.Fatal("the node takes itself for a cluster")
	}
}

func TestTheMarkIsWrittenOnceAndStays(t *testing.T) {
	n, disk, _ := startFaulty(t)
	n.wantMark(false)
	n.admin.Lock() // as a topic's deletion does, while it waits for an append
	n.enable()
	n.admin.Unlock()
	if syncs := syncsOf(disk, n.enable); syncs > 0 {
		t.Errorf("the second call has synced %d times", syncs)
	}
	n.powerCut()
	n.wantMark(true)
	for range metadata.SnapshotEvery { // A new snapshot replaces the command.
		if _, err := n.propose(metadata.Command{AllocateProducerIDs: &metadata.AllocateProducerIDs{Count: 1}}); err != nil {
			t.Fatal(err)
		}
	}
	n.restart()
	n.wantMark(true)
}

func TestTheMarkOutlastsItsSnapshot(t *testing.T) {
	n := startNode(t)
	n.enable()
	if err := errors.Join(n.Close(), n.fs.Remove(snapshotPath)); err != nil {
		t.Fatal(err)
	}
	n.open()
	n.wantMark(true)
}

// The process is killed after each failure, and the power fails after the next call.
func TestEnableSucceedsOnlyWithADurableMark(t *testing.T) {
	for _, op := range []vfs.Op{vfs.OpCreate, vfs.OpWrite, vfs.OpRename, vfs.OpSyncDir} {
		for nth, isMet := 1, true; isMet; nth++ {
			n, disk, _ := startFaulty(t)
			isMet = false
			disk.Add(vfs.Fault{
				Op: op, Nth: nth, Times: 1, Err: unix.ENOSPC, Before: func(string) { isMet = true },
				If: func(path string) bool { return strings.HasPrefix(path, "/data/metadata") },
			})
			ok, err := n.Enable(metadata.FeatureCutoffs)
			if ok != (err == nil) || ok != n.IsEnabled(metadata.FeatureCutoffs) || !ok && !errors.Is(err, partition.ErrStorage) {
				t.Fatalf("%v %d: Enable returns %v, %v", op, nth, ok, err)
			}
			disk.Clear()
			s, err := metadata.OpenStore(n.storeOptions(false))
			if err == nil {
				err = s.Mark(metadata.FeatureCutoffs.Level)
			}
			if err != nil {
				t.Fatalf("%v %d: %v", op, nth, err)
			}
			n.powerCut()
			n.wantMark(true)
		}
	}
}

func TestAFullNodeGetsTheMark(t *testing.T) {
	n, _ := startFull(t, func(*node) {})
	n.enable()
	n.wantMark(true)
}

func TestEnableAfterTheStopIsNoFailureOfTheDisk(t *testing.T) {
	n, _, failures := startFaulty(t)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	if ok, err := n.Enable(metadata.FeatureCutoffs); ok || err == nil || len(*failures) > 0 {
		t.Errorf("Enable returns %v, %v; failures: %v", ok, err, *failures)
	}
	n.open()
	n.wantMark(false)
}

func TestACutAndItsRestoreHaveTheMark(t *testing.T) {
	n := startNode(t)
	for _, want := range []int{0, metadata.Release050Level} {
		encoded := n.takeCut().Metadata
		image, err := metadata.DecodeImage(encoded)
		if err == nil {
			image, err = image.Restored(metadata.RestoredCluster{})
		}
		if err != nil || image.DataLevel() != want || bytes.Contains(encoded, []byte(statesLevel5)) {
			t.Fatalf("want level %d, got %s, %v", want, encoded, err)
		}
		n.enable()
	}
}

func TestTheRestoreOfATopicMarksANode(t *testing.T) {
	n := startNode(t)
	for i, c := range []struct {
		level                         int
		isDryRun, isRefused, isMarked bool
	}{{}, {level: 5, isDryRun: true}, {level: metadata.FeatureLevel + 1, isRefused: true}, {level: 5, isMarked: true}} {
		_, err := n.BeginTopicRestore(t.Context(), &intake.Spec{
			Topic: fmt.Sprint("copy", i), Backup: "b", TakenAt: 1, Epoch: 1, ReplicationFactor: 1,
			PartitionBytes: []int64{0}, Level: c.level,
		}, c.isDryRun)
		if (err != nil) != c.isRefused {
			t.Fatalf("%+v: %v", c, err)
		}
		n.wantMark(c.isMarked)
	}
}
