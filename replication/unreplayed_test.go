package replication

import (
	"errors"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// TestUnreadableRecoveryPointTakesOnePartitionOffline covers a partition whose acknowledged records
// are only in the commit journal. Other partitions must be served, and the journal is reused. A
// later start that can read the file must recover every record.
func TestUnreadableRecoveryPointTakesOnePartitionOffline(t *testing.T) {
	n := startNode(t)
	other, err := n.CreateTopic(TopicSpec{Name: "other", Partitions: 1, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.append(n.batch(5, 0, rec{value: "precious"}))
	n.append(n.batch(6, 0, rec{"staged", new(100)}))
	if err := n.CommitOnce(); err != nil {
		t.Fatal(err)
	}
	dir := n.partitionDir(n.topic.ID, 0)
	// The process is killed, and the disk has two bad sectors from now on.
	n.fs = n.fs.Crash(1, nil)
	disk := vfs.NewFaulty(n.fs)
	for _, path := range []string{dir + "/recovery-point", dir + "/staging/recovery-point"} {
		disk.Add(vfs.Fault{Op: vfs.OpRead, Glob: path, Err: vfs.ErrIO})
	}
	options := Options{DataDir: "/data", FS: disk, Clock: n.clock, Manual: true}
	for run := range 2 {
		n.Manager, err = Open(options)
		if err != nil {
			t.Fatalf("run %d: %v", run, err)
		}
		_, err := n.Partition(n.topic.ID, 0)
		if !errors.Is(err, partition.ErrOffline) || !errors.Is(err, log.ErrUnreadable) ||
			!strings.Contains(err.Error(), dir+"/recovery-point") {
			t.Fatalf("run %d: got %v, want an offline error that names the recovery-point file", run, err)
		}
		all := func(string, int32) bool { return true }
		for _, f := range n.LogDir(all).Partitions {
			if (f.Topic == "t") != (f.Offline != nil) {
				t.Errorf("run %d: partition %s-%d: %v", run, f.Topic, f.Index, f.Offline)
			}
		}
		if s := n.Metrics(); len(s.Offline) != 1 || s.Offline[0] != "t-0" {
			t.Errorf("run %d: the offline partitions are %v", run, s.Offline)
		}
		p, err := n.Partition(other.ID, 0)
		if err != nil {
			t.Fatal(err)
		}
		ack, err := p.Append(t.Context(), n.batch(-1, -1, rec{value: "other"}), partition.AppendOptions{})
		if err != nil {
			t.Fatal(err)
		}
		n.idle()
		if !ack.IsDone() {
			t.Fatal("the other partition is not served")
		}
		if err := n.Manager.Close(); err != nil { // A clean shutdown releases the entire journal.
			t.Fatal(err)
		}
	}
	findings, _ := (&verifyFixture{t: t, fs: n.fs}).verify(1)
	for _, f := range findings {
		if f.Severity == log.SeverityCorrupt {
			t.Errorf("verify found corruption: %v", f)
		}
	}
	n.powerCut()
	n.wantValues("precious")
	n.clock.Advance(1e9)
	n.idle()
	n.wantValues("precious", "staged")
}
