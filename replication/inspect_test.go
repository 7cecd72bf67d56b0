package replication

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/inspect"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// verifyFixture is a closed data directory that contains every kind of file.
type verifyFixture struct {
	t     *testing.T
	fs    *vfs.Crash
	files map[string][]byte // by path
}

func newVerifyFixture(t *testing.T) *verifyFixture {
	t.Helper()
	n := startNode(t)
	n.sendIDs(0, "a", "b")
	seq := int32(0)
	for i := range 40 {
		n.append(n.batch(-1, -1, rec{value: fmt.Sprintf("plain %d %0500d", i, 0)}))
		n.append(n.batch(7, batch.Sequence(seq), rec{value: "idempotent"}, rec{value: "too"}))
		seq += 2
		n.append(n.batch(-1, -1, rec{value: "soon", delay: new(100)}, rec{value: "late", delay: new(1 << 30)}))
		n.idle()
	}
	n.clock.Advance(time.Second)
	n.idle()
	if _, err := n.part().DeleteRecords(t.Context(), 2); err != nil { // copies their IDs to the staging log
		t.Fatal(err)
	}
	n.sendIDs(-1, "a", "c")
	if err := n.Manager.Close(); err != nil {
		t.Fatal(err)
	}
	v := &verifyFixture{t: t, fs: n.fs, files: map[string][]byte{}}
	v.collect("/data")
	return v
}

// collect reads all files below dir.
func (v *verifyFixture) collect(dir string) {
	v.t.Helper()
	names, err := v.fs.List(dir)
	if err != nil {
		v.t.Fatal(err)
	}
	for _, name := range names {
		path := v.fs.PathJoin(dir, name)
		info, err := v.fs.Stat(path)
		if err != nil {
			v.t.Fatal(err)
		}
		if info.IsDir() {
			v.collect(path)
			continue
		}
		v.files[path], err = v.fs.ReadFile(path)
		if err != nil {
			v.t.Fatal(err)
		}
	}
}

func (v *verifyFixture) put(path string, p []byte) {
	v.t.Helper()
	if err := v.fs.WriteFileAtomic(path, p); err != nil {
		v.t.Fatal(err)
	}
}

// verify returns all findings, and makes sure that nothing was written.
func (v *verifyFixture) verify(parallel int) (found []log.Finding, dirs []inspect.VerifiedDir) {
	v.t.Helper()
	before := v.fs.Stats()
	var total, read int64
	dirs, err := inspect.Verify(context.Background(), inspect.VerifyOptions{
		FS: v.fs, DataDir: "/data", Parallel: parallel,
		OnTotal:   func(n int64) { total = n },
		OnBytes:   func(n int64) { read += n },
		OnFinding: func(f log.Finding) { found = append(found, f) },
	})
	if err != nil {
		v.t.Fatal(err)
	}
	if after := v.fs.Stats(); after.BytesWritten != before.BytesWritten || after.Syncs != before.Syncs {
		v.t.Fatal("verify has written")
	}
	if len(found) == 0 && total != read {
		v.t.Errorf("%d bytes were announced, %d read", total, read)
	}
	return found, dirs
}

func TestVerifyOfAWholeDataDirectory(t *testing.T) {
	v := newVerifyFixture(t)
	for _, parallel := range []int{0, 1, 4} {
		found, dirs := v.verify(parallel)
		if len(found) > 0 {
			t.Errorf("found %v in a directory without a fault", found)
		}
		var names []string
		for _, f := range dirs {
			names = append(names, f.Name)
		}
		slices.Sort(names)
		if want := []string{"index", "journal", "metadata", "t-0"}; !slices.Equal(names, want) {
			t.Errorf("verified %v, want %v", names, want)
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	all := inspect.VerifyOptions{FS: v.fs, DataDir: "/data"}
	if _, err := inspect.Verify(ctx, all); !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled: %v", err)
	}
	_, err := inspect.Verify(context.Background(), inspect.VerifyOptions{FS: v.fs, DataDir: "/data/topics"})
	if !errors.Is(err, log.ErrFormatUnknown) {
		t.Errorf("a directory that is not a data directory: %v", err)
	}
}

// TestVerifyComparesTheJournalWithTheSegments covers direct segment writes beyond the recovery
// point, which only the commit journal records. A different batch there is corruption, even with a
// valid CRC.
func TestVerifyComparesTheJournalWithTheSegments(t *testing.T) {
	n := startNode(t)
	n.set(metadata.ConfigInternalSegmentBytes, "10000000")
	for range 3 {
		n.append(n.batch(-1, -1, rec{value: strings.Repeat("x", 300<<10)}))
		n.idle()
	}
	// The power cut loses the unsynced recovery-point file.
	v := &verifyFixture{t: t, fs: n.fs.Crash(0, rand.New(rand.NewPCG(1, 1))), files: map[string][]byte{}}
	_ = n.Close() // Stop the crashed node's goroutines.
	v.collect("/data")
	if found, _ := v.verify(1); len(found) > 0 {
		t.Fatalf("found %v in a directory without a fault", found)
	}
	path := ""
	for name, p := range v.files {
		if log.IsSegmentName(v.fs.PathBase(name)) && len(p) > 900<<10 {
			path = name
		}
	}
	if path == "" {
		t.Fatal("no segment holds the three batches")
	}
	segment := v.files[path]
	for at, want := range []bool{true, true, false} { // The newest batch may be unacknowledged.
		changed := slices.Clone(segment)
		var b batch.Batch
		for rest := changed; len(b) == 0 || at > int(b.BaseOffset()); {
			var err error
			if b, rest, err = batch.Next(rest); err != nil {
				t.Fatal(err)
			}
		}
		b[len(b)-10] ^= 1
		b.SealCRC()
		v.put(path, changed)
		found, _ := v.verify(1)
		if got := slices.ContainsFunc(found, func(f log.Finding) bool {
			return f.Severity == log.SeverityCorrupt && f.File == path && strings.Contains(f.Err.Error(), "journal")
		}); got != want {
			t.Errorf("another batch at offset %d: found %v", b.BaseOffset(), found)
		}
	}
}

// TestVerifyAfterAnInterruptedDeletion covers a commit journal that still refers to the segments of
// a partly removed topic.
func TestVerifyAfterAnInterruptedDeletion(t *testing.T) {
	n := startNode(t)
	n.set(metadata.ConfigInternalSegmentBytes, "10000000")
	for range 3 {
		n.append(n.batch(-1, -1, rec{value: strings.Repeat("x", 300<<10)}))
		n.idle()
	}
	v := &verifyFixture{t: t, fs: n.fs.Crash(0, rand.New(rand.NewPCG(1, 1)))}
	dir := n.partitionDir(n.topic.ID, 0)
	_ = n.Close() // Stop the crashed node's goroutines.
	removeNamed(t, v.fs, dir, ".log")
	if found, _ := v.verify(1); !slices.ContainsFunc(found, func(f log.Finding) bool {
		return f.Severity == log.SeverityCorrupt && strings.Contains(f.Err.Error(), "of the commit journal")
	}) {
		t.Fatalf("found %v without the segments of a topic that is there", found)
	}
	store, err := metadata.OpenStore(metadata.StoreOptions{
		FS: v.fs, Dir: "/data/metadata", Clock: n.clock, Logger: zap.NewNop(),
	})
	if err != nil {
		t.Fatal(err)
	}
	deletion := metadata.Command{DeleteTopic: &metadata.DeleteTopic{ID: n.topic.ID}}
	if _, err := store.Propose(deletion); err != nil {
		t.Fatal(err)
	}
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}
	found, dirs := v.verify(1)
	if len(found) != 1 || found[0].Severity != log.SeverityInfo || found[0].File != dir {
		t.Errorf("found %v", found)
	}
	if slices.ContainsFunc(dirs, func(f inspect.VerifiedDir) bool { return f.Dir == dir }) {
		t.Errorf("a deleted topic's directory was verified: %+v", dirs)
	}
}

// TestVerifyReportsMissingMetadata checks that missing metadata is corruption, because it lists the
// expected directories.
func TestVerifyReportsMissingMetadata(t *testing.T) {
	v := newVerifyFixture(t)
	if err := v.fs.RemoveAll("/data/metadata"); err != nil {
		t.Fatal(err)
	}
	if found, _ := v.verify(1); !slices.ContainsFunc(found, func(f log.Finding) bool {
		return f.Severity == log.SeverityCorrupt && strings.HasPrefix(f.File, "/data/metadata")
	}) {
		t.Errorf("found %v", found)
	}
}

// TestVerifyDuringTopicChanges creates and deletes topics while Verify reads the metadata or lists
// the directories. Verify must not report a missing directory.
func TestVerifyDuringTopicChanges(t *testing.T) {
	for _, op := range []vfs.Fault{{Op: vfs.OpOpen, Glob: "*.log"}, {Op: vfs.OpList, Glob: "topics"}} {
		n := startNode(t)
		topic, err := n.CreateTopic(TopicSpec{Name: "u", Partitions: 1, ReplicationFactor: -1}, false)
		if err != nil {
			t.Fatal(err)
		}
		changes := 0
		op.Before = func(path string) {
			if changes == 2 || op.Op == vfs.OpOpen && !strings.Contains(path, "metadata") {
				return
			}
			changes = 2
			_, err := n.CreateTopic(TopicSpec{Name: "v", Partitions: 1, ReplicationFactor: -1}, false)
			if err == nil {
				err = n.DeleteTopic(topic.ID)
			}
			if err != nil {
				t.Error(err)
			}
		}
		var found []log.Finding
		_, err = inspect.Verify(context.Background(), inspect.VerifyOptions{
			FS: vfs.NewFaulty(n.fs, op), DataDir: "/data",
			OnFinding: func(f log.Finding) { found = append(found, f) },
		})
		corrupt := slices.ContainsFunc(found, func(f log.Finding) bool { return f.Severity == log.SeverityCorrupt })
		if err != nil || changes == 0 || corrupt {
			t.Errorf("%v: %d changes, found %v, %v", op.Op, changes, found, err)
		}
	}
}

// TestVerifyDuringSlowDeletion deletes a topic at each file operation of Verify in turn, and
// removes only some of its files.
func TestVerifyDuringSlowDeletion(t *testing.T) {
	seeds.Long(t)
	for _, gone := range []string{".log", log.RecoveryPointName} {
		for _, op := range []vfs.Op{vfs.OpOpen, vfs.OpList, vfs.OpStat} {
			hits := 0
			for verifyDuringDeletion(t, gone, vfs.Fault{Op: op, Nth: hits + 1, Times: 1}) {
				hits++
			}
			t.Logf("without %s, %v: %d operations", gone, op, hits)
			if hits < 3 {
				t.Error("too few operations were covered")
			}
		}
	}
}

// verifyDuringDeletion deletes the topic at the given operation of Verify, and reports whether
// Verify reached that operation.
func verifyDuringDeletion(t *testing.T, gone string, op vfs.Fault) bool {
	t.Helper()
	fs := vfs.NewCrash(1)
	disk := vfs.NewFaulty(fs)
	n := &node{t: t, fs: fs, clock: clock.NewManual(time.UnixMilli(1_700_000_000_000))}
	n.openOver(disk, new([]error))
	topic, err := n.CreateTopic(TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	n.topic = topic
	for i := range batch.Sequence(3) {
		n.append(n.batch(5, 2*i, rec{value: strings.Repeat("x", 300<<10)}, rec{value: "later", delay: new(1 << 30)}))
		n.idle()
	}
	dir := n.partitionDir(topic.ID, 0)
	disk.Add(vfs.Fault{Op: vfs.OpRemove, Glob: dir, Err: vfs.ErrIO, Before: func(string) {
		removeNamed(t, fs, dir, gone)
	}})
	hit := false
	op.Before = func(string) {
		hit = true
		if err := n.DeleteTopic(topic.ID); err != nil {
			t.Error(err)
		}
	}
	var found []log.Finding
	_, err = inspect.Verify(t.Context(), inspect.VerifyOptions{
		FS: vfs.NewFaulty(fs, op), DataDir: "/data", Clock: instantClock{clock.Real()},
		OnFinding: func(f log.Finding) {
			if f.Severity != log.SeverityInfo {
				found = append(found, f)
			}
		},
	})
	if err != nil || len(found) > 0 {
		t.Errorf("without %s, %v %d: found %v, %v", gone, op.Op, op.Nth, found, err)
	}
	if err := n.Manager.Close(); err != nil {
		t.Error(err)
	}
	return hit
}

// instantClock is a clock whose timers fire immediately.
type instantClock struct{ clock.Clock }

func (c instantClock) NewTimer(time.Duration) clock.Timer { return c.Clock.NewTimer(0) }

// removeNamed removes the files below dir whose names have the given suffix.
func removeNamed(t *testing.T, fs vfs.FS, dir, suffix string) {
	t.Helper()
	names, err := fs.List(dir)
	if err != nil {
		t.Error(err)
	}
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		info, err := fs.Stat(path)
		switch {
		case err != nil:
			t.Error(err)
		case info.IsDir():
			removeNamed(t, fs, path, suffix)
		case strings.HasSuffix(name, suffix):
			if err := fs.Remove(path); err != nil {
				t.Error(err)
			}
		}
	}
}

// TestVerifyComparesFilesWithEachOther removes entire directories, so that each remaining file is
// valid on its own.
func TestVerifyComparesFilesWithEachOther(t *testing.T) {
	v := newVerifyFixture(t)
	// Remove the journal, which would also reveal the missing logs.
	if err := v.fs.RemoveAll("/data/journal"); err != nil {
		t.Fatal(err)
	}
	partition := ""
	for path := range v.files {
		if v.fs.PathBase(path) == datadir.ProducerSnapshot {
			partition = v.fs.PathDir(path)
		}
	}
	staging := v.fs.PathJoin(partition, datadir.Staging)
	delivered := func(f log.Finding) bool {
		return errors.Is(f.Err, datadir.ErrInconsistent) && log.IsSegmentName(v.fs.PathBase(f.File))
	}
	for _, test := range []struct {
		remove string
		want   []func(f log.Finding) bool
	}{
		{staging, []func(f log.Finding) bool{
			func(f log.Finding) bool { return f.File == staging }, delivered,
		}},
		{partition, []func(f log.Finding) bool{func(f log.Finding) bool { return f.File == partition }}},
	} {
		if err := v.fs.RemoveAll(test.remove); err != nil {
			t.Fatal(err)
		}
		found, _ := v.verify(1)
		for i, want := range test.want {
			if !slices.ContainsFunc(found, want) {
				t.Errorf("without %s: finding %d is not among %v", test.remove, i, found)
			}
		}
	}
}

// TestVerifyReportsEveryCorruptFile flips bits in every checked file of a data directory.
func TestVerifyReportsEveryCorruptFile(t *testing.T) {
	v := newVerifyFixture(t)
	flips := map[string]int{} // by kind of file
	for path, whole := range v.files {
		name := v.fs.PathBase(path)
		step := 1
		switch kind := kindOfFile(name); {
		case kind == "": // not checked: a lock, options, a marker
			continue
		case kind == ".log", kind == ".sst":
			step = 61
		case kind == "recovery-point":
			step = 2 * 512 // only the magic of both slots; package log tests the other bytes
		}
		// Only the length of the inventory's mark has a meaning.
		for i := 0; i < len(strings.TrimSuffix(string(whole), "inventory\n")); i += step * seeds.Stride() {
			changed := slices.Clone(whole)
			changed[i] ^= 0x10
			v.put(path, changed)
			found, _ := v.verify(1)
			if !slices.ContainsFunc(found, func(f log.Finding) bool {
				return f.File == path && f.Severity != log.SeverityInfo
			}) {
				t.Errorf("bit flip in byte %d of %s: found %v", i, path, found)
			}
			flips[kindOfFile(name)]++
		}
		v.put(path, whole)
	}
	if len(flips) < 6 {
		t.Errorf("files of these kinds only were there: %v", flips)
	}
}

// kindOfFile returns the kind of a file, or "" if Verify does not check it.
func kindOfFile(name string) string {
	for _, kind := range []string{".index", ".timeindex", ".sst"} {
		if strings.HasSuffix(name, kind) {
			return kind
		}
	}
	if log.IsSegmentName(name) {
		return ".log"
	}
	if slices.Contains([]string{log.RecoveryPointName, log.EpochsName, datadir.ProducerSnapshot}, name) {
		return name
	}
	return ""
}
