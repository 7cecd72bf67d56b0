package replication

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
)

// flipAt flips a bit of a file, some bytes after the first occurrence of a text, and returns its position.
func flipAt(t *testing.T, fs vfs.FS, path, text string, after int) int64 {
	t.Helper()
	data, err := fs.ReadFile(path)
	at := bytes.Index(data, []byte(text))
	if err != nil || at < 0 {
		t.Fatalf("%s has no %q: %v", path, text, err)
	}
	at += after
	f, err := fs.OpenLog(path)
	if err != nil {
		t.Fatal(err)
	}
	_, err = f.WriteAt([]byte{data[at] ^ 1}, int64(at))
	if err := errors.Join(err, f.SyncData(), f.Close()); err != nil {
		t.Fatal(err)
	}
	return int64(at)
}

// The delivery reads the staging log, and the last block of the partition log.
func TestFetchAndDeliveryResumeAfterReadErrors(t *testing.T) {
	for _, glob := range []string{"/*.log", "/staging/*.log"} {
		n, disk, failures := startFaulty(t)
		n.append(n.batch(5, 0, rec{value: "plain"}))
		n.append(n.batch(6, 0, rec{value: "staged", delay: new(60_000)}))
		n.idle()
		n.restartOver(disk, failures)
		disk.Add(vfs.Fault{Op: vfs.OpRead, Glob: n.partDir() + glob, Err: vfs.ErrIO})
		read := partition.FetchRead{MaxBytes: 1 << 20, MinOne: true, CurrentEpoch: -1, LastFetchedEpoch: -1}
		if _, _, err := n.part().Read(nil, read); glob == "/*.log" && !errors.Is(err, partition.ErrStorage) {
			t.Fatalf("the fetch returned %v, want a transient error", err)
		}
		n.clock.Advance(time.Hour)
		n.idle()
		if n.part().HighWatermark() != 1 {
			t.Fatalf("%s: the delivery met no read error", glob)
		}
		disk.Clear()
		n.clock.Advance(time.Minute)
		n.idle()
		n.wantValues("plain", "staged")
		if len(*failures) > 0 {
			t.Fatal(*failures)
		}
	}
}

// The newest records are only in the journal, so startup must save them for a later replay.
func TestUnreadablePartitionIsReopened(t *testing.T) {
	for _, file := range []string{"/recovery-point", "/producer*", "/*.log", "/staging/*.log"} {
		n, _, failures := startFaulty(t)
		n.append(n.batch(5, 0, rec{value: "old"}))
		n.idle()
		if err := n.CheckpointAll(); err != nil {
			t.Fatal(err)
		}
		n.append(n.batch(5, 1, rec{value: "new"}))
		n.append(n.batch(6, 0, rec{value: "staged", delay: new(60_000)}))
		n.idle()
		n.fs = n.fs.Crash(1, nil)
		disk := vfs.NewFaulty(n.fs, vfs.Fault{Op: vfs.OpRead, Glob: n.partDir() + file, Err: vfs.ErrIO})
		n.openOver(disk, failures)
		if n.reopener.reopen() || n.OfflinePartitions().Unreadable != 1 {
			t.Fatalf("%s: offline are %+v", file, n.OfflinePartitions())
		}
		disk.Clear()
		if !n.reopener.reopen() {
			t.Fatalf("%s: the partition does not come back", file)
		}
		n.clock.Advance(time.Hour)
		n.idle()
		n.wantValues("old", "new", "staged")
	}
}

func TestAnIndexThatFailsFromAReadErrorFailsTheNode(t *testing.T) {
	n, disk, failures := startFaulty(t)
	for i := range 40 {
		recs := make([]rec, 500)
		for k := range recs {
			recs[k] = rec{value: "v", delay: new(86_400_000 + i*1000 + k)}
		}
		n.append(n.batch(batch.ProducerID(i+5), 0, recs...))
		n.idle()
	}
	n.restartOver(disk, failures)
	n.idle()
	// Without an error number the read is not retried, which would take a minute.
	disk.Add(vfs.Fault{Op: vfs.OpRead, Glob: "*.sst", Err: errors.New("the sector is bad")})
	err := n.part().Schedule().Dump(func(entry.Entry) bool { return true })
	if !errors.Is(err, index.ErrFailed) || partition.IsTransient(err) {
		t.Fatalf("the scan returned %v, want a failure that is not transient", err)
	}
	disk.Clear()
	_, err = n.part().Append(t.Context(), n.record("v", "chronos-schedule-id=a", inAMinute), partition.AppendOptions{})
	err = errors.Join(err, n.CommitOnce())
	if _, stepErr := n.DeliverOnce(); len(*failures) == 0 && !errors.Is(stepErr, index.ErrFailed) {
		t.Fatalf("the failure is not reported: %v", errors.Join(err, stepErr))
	}
}
