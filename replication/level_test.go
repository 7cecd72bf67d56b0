package replication

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/backup/intake"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/metadatatest"
)

const formatOf040 = "chronosdb 4\n"

// lower gives a stopped node the format and the feature level that version 0.4.0 leaves.
func (n *node) lower() {
	n.t.Helper()
	n.noError(errors.Join(metadatatest.SetLevel(n.fs, "/data/metadata", 0),
		n.fs.WriteFileAtomic("/data/FORMAT", []byte(formatOf040))))
}

func (n *node) wantRaised() {
	n.t.Helper()
	n.wantFormat(log.Format + "\n")
	if image := n.Image(); image.Level() != metadata.FeatureLevel || image.IsCluster() {
		n.t.Fatalf("the level is %d; is a cluster: %t", image.Level(), image.IsCluster())
	}
}

func (n *node) wantStoredLevel(want int) {
	n.t.Helper()
	image, err := metadata.Inspect(n.fs.CrashClone(0, nil), "/data/metadata")
	if err != nil || image.Level() != want {
		n.t.Fatalf("want the durable level %d, got %+v, %v", want, image, err)
	}
}

func TestANodeRaisesItsLevelAsItStarts(t *testing.T) {
	n := startNode(t)
	n.wantRaised()
	n.noError(n.Close())
	n.lower()
	n.wantStoredLevel(0)
	n.open()
	n.wantRaised()
	n.wantStoredLevel(metadata.FeatureLevel)
	for range metadata.SnapshotEvery { // A new snapshot replaces the command.
		_, err := n.propose(metadata.Command{AllocateProducerIDs: &metadata.AllocateProducerIDs{Count: 1}})
		n.noError(err)
	}
	n.wantStoredLevel(metadata.FeatureLevel)
}

func TestAFullNodeRaisesItsLevel(t *testing.T) {
	n := startNode(t)
	disk := vfs.NewFaulty(n.fs)
	open := func(free int64) {
		disk.SetFree(free)
		var err error
		n.Manager, err = Open(Options{DataDir: "/data", FS: disk, Clock: n.clock, Manual: true, DiskReserve: 1 << 20})
		n.noError(err)
	}
	n.noError(n.Close())
	open(1 << 30)
	n.noError(n.Close())
	n.lower()
	open(0)
	n.wantRaised()
	n.wantStoredLevel(metadata.FeatureLevel)
}

func TestARefusedStartAndAnInspectionRaiseNothing(t *testing.T) {
	n := startNode(t)
	n.noError(n.Close())
	n.lower()
	before := n.files()
	if found := n.doctor(); len(found) > 0 || fmt.Sprint(n.files()) != fmt.Sprint(before) {
		t.Errorf("the inspection has found %q, or has changed a file", found)
	}
	_, err := Open(Options{DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true, NodeID: n.o.NodeID + 1})
	if !errors.Is(err, ErrOtherNode) {
		t.Fatalf("a start with another node ID gives %v", err)
	}
	n.wantFormat(formatOf040)
	n.wantStoredLevel(0)
}

func TestACutStatesItsLevel(t *testing.T) {
	encoded := startNode(t).takeCut().Metadata
	if !bytes.Contains(encoded, fmt.Appendf(nil, `"level":%d`, metadata.FeatureLevel)) {
		t.Errorf("an older version would restore %s", encoded)
	}
}

func TestATopicIsRestoredOnlyFromAKnownLevel(t *testing.T) {
	n := startNode(t)
	for level := range metadata.FeatureLevel + 2 {
		_, err := n.BeginTopicRestore(t.Context(), &intake.Spec{
			Topic: fmt.Sprint("copy", level), Backup: "b", TakenAt: 1, Epoch: 1, ReplicationFactor: 1,
			PartitionBytes: []int64{0}, Level: level,
		}, true)
		if (err != nil) != (level > metadata.FeatureLevel) {
			t.Errorf("level %d: %v", level, err)
		}
	}
}
