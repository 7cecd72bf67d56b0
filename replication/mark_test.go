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
)

const snapshotPath = "/data/metadata/" + metadata.SnapshotName

func (n *node) mark() {
	n.t.Helper()
	n.noError(n.store.Mark(metadata.FeatureLevel))
}

// wantMarkIn checks the snapshot, which is all that keeps a version with a lower level out.
func (n *node) wantMarkIn(path string) {
	n.t.Helper()
	text, err := n.fs.ReadFile(path)
	if !bytes.Contains(text, fmt.Appendf(nil, `"level":%d`, metadata.FeatureLevel)) {
		n.t.Fatalf("the snapshot has no mark: %s, %v", text, err)
	}
	if n.Image().IsCluster() {
		n.t.Fatal("the node takes itself for a cluster")
	}
}

func TestTheMarkIsWrittenOnceAndStays(t *testing.T) {
	n, disk, _ := startFaulty(t)
	n.mark()
	if syncs := syncsOf(disk, n.mark); syncs > 0 {
		t.Errorf("the second call has synced %d times", syncs)
	}
	n.powerCut()
	n.wantMarkIn(snapshotPath)
	for range metadata.SnapshotEvery { // A new snapshot replaces the command.
		if _, err := n.propose(metadata.Command{AllocateProducerIDs: &metadata.AllocateProducerIDs{Count: 1}}); err != nil {
			t.Fatal(err)
		}
	}
	n.restart()
	n.wantMarkIn(snapshotPath)
}

func TestTheMarkOutlastsItsSnapshot(t *testing.T) {
	n := startNode(t)
	n.mark()
	if err := errors.Join(n.Close(), n.fs.Remove(snapshotPath)); err != nil {
		t.Fatal(err)
	}
	n.open()
	n.wantMarkIn(snapshotPath)
}

// The process is killed after each failure, and the power fails after the next call.
func TestMarkSucceedsOnlyIfItIsDurable(t *testing.T) {
	const dir = "/data/unmarked"
	for _, op := range []vfs.Op{vfs.OpCreate, vfs.OpWrite, vfs.OpRename, vfs.OpSyncDir} {
		for nth, isMet := 1, true; isMet; nth++ {
			n, disk, _ := startFaulty(t)
			open := func() *metadata.Store {
				o := n.storeOptions(false)
				o.Dir = dir
				s, err := metadata.OpenStore(o)
				n.noError(err)
				return s
			}
			s := open()
			isMet = false
			disk.Add(vfs.Fault{
				Op: op, Nth: nth, Times: 1, Err: unix.ENOSPC, Before: func(string) { isMet = true },
				If: func(path string) bool { return strings.HasPrefix(path, dir) },
			})
			before := s.Image()
			if err := s.Mark(metadata.FeatureLevel); (err != nil) != (s.Image() == before) {
				t.Fatalf("%v %d: the image does not agree with the result %v", op, nth, err)
			}
			disk.Clear()
			n.noError(open().Mark(metadata.FeatureLevel))
			n.powerCut()
			n.wantMarkIn(dir + "/" + metadata.SnapshotName)
		}
	}
}

func TestAFullNodeGetsTheMark(t *testing.T) {
	n, _ := startFull(t, func(*node) {})
	n.mark()
	n.wantMarkIn(snapshotPath)
}

func TestACutAndItsRestoreHaveTheMark(t *testing.T) {
	n := startNode(t)
	n.mark()
	encoded := n.takeCut().Metadata
	image, err := metadata.DecodeImage(encoded)
	if err == nil {
		image, err = image.Restored(metadata.RestoredCluster{})
	}
	if err != nil || image.DataLevel() < metadata.Release050Level {
		t.Fatalf("got %s, %v", encoded, err)
	}
}

func TestTheRestoreOfATopicRefusesAHigherLevel(t *testing.T) {
	n := startNode(t)
	for _, level := range []int{0, 5, metadata.FeatureLevel + 1} {
		_, err := n.BeginTopicRestore(t.Context(), &intake.Spec{
			Topic: fmt.Sprint("copy", level), Backup: "b", TakenAt: 1, Epoch: 1, ReplicationFactor: 1,
			PartitionBytes: []int64{0}, Level: level,
		}, false)
		if (err != nil) != (level > metadata.FeatureLevel) {
			t.Errorf("level %d: %v", level, err)
		}
	}
}
