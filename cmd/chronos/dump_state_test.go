package main

import (
	"fmt"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/journal"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// oneBatch returns an encoded batch with one record.
func oneBatch(t *testing.T, value string) batch.Batch {
	t.Helper()
	builder := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
	if err := builder.Append(batch.RecordFields{Value: []byte(value)}); err != nil {
		t.Fatal(err)
	}
	b, err := builder.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// writeUnreplayed commits b to a journal and saves the journal's entries to path, as recovery does
// for a log that it cannot read.
func writeUnreplayed(t *testing.T, b batch.Batch, path string) {
	t.Helper()
	o := journal.Options{FS: vfs.OS(), Dir: filepath.Join(t.TempDir(), "journal"), FileBytes: 1 << 20}
	j, err := journal.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	if err := j.Recovered(); err != nil {
		t.Fatal(err)
	}
	entry := journal.Entry{Kind: journal.Inline, Log: "topics/a-0", End: 1, Payload: [][]byte{b}}
	if _, err := j.Commit([]journal.Entry{entry}); err != nil {
		t.Fatal(err)
	}
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
	if j, err = journal.Open(o); err != nil {
		t.Fatal(err)
	}
	if err := j.SaveUnreplayed("topics/a-0", path); err != nil {
		t.Fatal(err)
	}
	if err := j.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestDumpOfAuxiliaryLogFiles dumps a compaction state file, an unfinished swap file and a file of
// unreplayed journal entries, first intact and then corrupt.
func TestDumpOfAuxiliaryLogFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	text := "chronosdb compaction 1\ngaps-below 12\nclean-to 34\n"
	text += fmt.Sprintf("crc32c %08x\n", crc32.Checksum([]byte(text), crc32.MakeTable(crc32.Castagnoli)))
	swap := fmt.Sprintf("%020d-%020d.swap", 0, 5)
	for name, data := range map[string]string{
		"compaction": text, swap: string(oneBatch(t, "in a swap")),
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(data), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	writeUnreplayed(t, oneBatch(t, "put aside"), filepath.Join(dir, "unreplayed"))
	want := map[string]string{
		"compaction": "gaps_below=12 clean_to=34", swap: `value="in a swap"`, "unreplayed": `value="put aside"`,
	}
	code, all, stderr := run(t, command(t, "log", "dump", "--records", dir))
	if code != 0 {
		t.Errorf("dump of the directory: exit %d\n%s%s", code, all, stderr)
	}
	for name, piece := range want {
		path := filepath.Join(dir, name)
		if code, stdout, stderr := run(t, command(t, "log", "dump", "--records", path)); code != 0 ||
			!strings.Contains(stdout, piece) || !strings.Contains(all, piece) {
			t.Errorf("dump of %s: exit %d, want %s in\n%s%s", name, code, piece, stdout, stderr)
		}
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		data[len(data)-3] ^= 1
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		if code, stdout, _ := run(t, command(t, "log", "dump", path)); code != exitFailed ||
			!strings.Contains(stdout, "file="+path) || !strings.Contains(stdout, "what=") {
			t.Errorf("dump of corrupt %s: exit %d\n%s", name, code, stdout)
		}
	}
}

// TestDumpOfADeletedTopic checks that files missing from a directory that is being removed are not
// reported as corruption, and that a path that never existed is not reported as removed.
func TestDumpOfADeletedTopic(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	disk := vfs.NewFaulty(vfs.OS())
	m, err := replication.Open(replication.Options{DataDir: dir, FS: disk, Manual: true})
	if err != nil {
		t.Fatal(err)
	}
	topic, err := m.CreateTopic(replication.TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: -1}, false)
	if err != nil {
		t.Fatal(err)
	}
	p, err := m.Partition(topic.ID, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.Append(t.Context(), oneBatch(t, "kept"), partition.AppendOptions{}); err != nil {
		t.Fatal(err)
	}
	if err := m.RunUntilIdle(); err != nil {
		t.Fatal(err)
	}
	partitionDir := filepath.Join(dir, "topics", fmt.Sprintf("%s-0", topic.ID))
	disk.Add(vfs.Fault{Op: vfs.OpRemove, Glob: partitionDir, Err: vfs.ErrIO, Before: func(string) {
		if err := os.Remove(filepath.Join(partitionDir, "recovery-point")); err != nil {
			t.Error(err)
		}
	}})
	if err := m.DeleteTopic(topic.ID); err != nil {
		t.Fatal(err)
	}
	code, _, stderr := run(t, command(t, "log", "dump", "--verify", partitionDir))
	if code != exitFailed || !strings.Contains(stderr, partitionDir+" was removed while it was read") {
		t.Errorf("dump: exit %d, %s", code, stderr)
	}
	code, stdout, stderr := run(t, command(t, "log", "dump", "--verify", dir))
	if code != 0 || strings.Contains(stdout, "damage") {
		t.Errorf("dump of the data directory: exit %d\n%s%s", code, stdout, stderr)
	}
	code, stdout, stderr = run(t, command(t, "log", "verify", "--data-dir", dir))
	if code != 0 || !strings.Contains(stdout, "remarks=1") {
		t.Errorf("verify: exit %d\n%s%s", code, stdout, stderr)
	}
	code, _, stderr = run(t, command(t, "log", "dump", partitionDir+"7"))
	if code != exitFailed || !strings.Contains(stderr, "no such file") {
		t.Errorf("dump of a nonexistent path: exit %d, %s", code, stderr)
	}
	if err := m.Close(); err != nil {
		t.Error(err)
	}
}
