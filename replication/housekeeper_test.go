package replication

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// countingFS counts the open segment files of partitions.
type countingFS struct {
	vfs.FS
	open *int // used by one goroutine only
}

func (f countingFS) OpenLog(name string) (vfs.LogFile, error) {
	file, err := f.FS.OpenLog(name)
	if err != nil || !strings.HasPrefix(name, "/data/topics/") || !strings.HasSuffix(name, ".log") {
		return file, err
	}
	*f.open++
	return countingFile{file, f.open}, nil
}

type countingFile struct {
	vfs.LogFile
	open *int
}

func (f countingFile) Close() error {
	*f.open--
	return f.LogFile.Close()
}

// TestHousekeepingClosesIdleFiles writes and reads many segments of both logs. After two retention
// checks, only the active segments may be open.
func TestHousekeepingClosesIdleFiles(t *testing.T) {
	n := &node{t: t, clock: clock.NewManual(time.UnixMilli(1_700_000_000_000))}
	open := 0
	n.openOver(countingFS{vfs.NewCrash(1), &open}, new([]error))
	topic, err := n.CreateTopic(TopicSpec{
		Name: "t", Partitions: 1, ReplicationFactor: -1,
		Configs: map[string]string{metadata.ConfigInternalSegmentBytes: "16384"},
	}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.topic = topic
	for i := range 60 {
		n.append(n.batch(5, batch.Sequence(i), rec{fmt.Sprintf("%04000d", i), new(i)}))
		n.clock.Advance(time.Millisecond)
		n.idle()
	}
	if err := n.CheckpointAll(); err != nil {
		t.Fatal(err)
	}
	p := n.part()
	logs := []*log.Log{partition.NewProbe(p).Log(progress.PartitionLog), partition.NewProbe(p).Log(progress.Staging)}
	for _, l := range logs {
		if _, err := l.Read(nil, log.ReadRequest{Bound: l.End(), MaxBytes: 1 << 30}); err != nil {
			t.Fatal(err)
		}
		if l.Segments() < 5 {
			t.Fatalf("%d segments show nothing", l.Segments())
		}
	}
	before := open
	for range 2 {
		if err := n.Retain(); err != nil {
			t.Fatal(err)
		}
	}
	if before < 5 || open > len(logs) {
		t.Errorf("%d files are open, before it were %d; want those of %d active segments", open, before,
			len(logs))
	}
	if err := n.Manager.Close(); err != nil || open != 0 {
		t.Errorf("after the end %d files are open: %v", open, err)
	}
}

// TestHousekeepingOnAFullDisk checks that neither retention nor Close blocks on an index flush that
// is waiting for disk space.
func TestHousekeepingOnAFullDisk(t *testing.T) {
	n, disk, failures := startFaulty(t)
	n.set(metadata.ConfigInternalSegmentBytes, "16384")
	n.set(metadata.ConfigRetentionBytes, "20000")
	for i := range 60 {
		n.sendIDs(batch.Offset(i), fmt.Sprintf("%d=%01000d", i, 0))
	}
	for _, op := range []vfs.Op{vfs.OpCreate, vfs.OpWrite} {
		disk.Add(vfs.Fault{Op: op, Glob: "/data/index/*", Err: vfs.ErrNoSpace})
	}
	k := n.Manager.keeper
	for range 2 {
		k.RequestCheckpoint(n.part())
		k.Checkpoints()
		n.sendIDs(n.part().LogEnd(), fmt.Sprint("id", n.part().LogEnd()))
	}
	if !n.isFlushing() {
		t.Fatal("the index did not wait, the test shows nothing")
	}
	k.Retention()
	if n.part().LogStart() == 0 {
		t.Error("nothing was deleted")
	}
	_ = n.Manager.Close() // The next start replays the IDs that the index has not written.
	if len(*failures) != 0 {
		t.Errorf("a full disk ended the process: %v", *failures)
	}
	disk.Clear()
	n.openOver(disk, failures)
	n.sendIDs(-1, "0", "59", "id60")
}
