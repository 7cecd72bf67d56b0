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

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// withIDs builds a batch with one record for each value. The part of the value before any "=" is
// the message ID. A trailing "!" is not part of the ID, and delays the record by a minute.
func (n *node) withIDs(values ...string) batch.Batch {
	n.t.Helper()
	now := clock.ToMs(n.clock.Now())
	builder := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
	for _, v := range values {
		id, rest, _ := strings.Cut(v, "=")
		f := batch.RecordFields{TimestampMs: now, Key: []byte(id), Value: []byte(v)}
		if id != "" {
			f.Headers = append(f.Headers, batch.Header{
				Key: batch.HeaderMessageID, Value: []byte(strings.TrimSuffix(id, "!")),
			})
		}
		if strings.HasSuffix(id+rest, "!") {
			f.Headers = append(f.Headers, batch.Header{Key: batch.HeaderScheduleDelay, Value: []byte("1m")})
		}
		if err := builder.Append(f); err != nil {
			n.t.Fatal(err)
		}
	}
	b, err := builder.Build(nil)
	if err != nil {
		n.t.Fatal(err)
	}
	return b
}

// sendIDs appends the batch that withIDs builds, and expects it to be acknowledged with the given
// base offset.
func (n *node) sendIDs(base batch.Offset, values ...string) {
	n.t.Helper()
	ack := n.append(n.withIDs(values...))
	n.idle()
	n.wantAck(ack, base)
}

func TestMessageIDs(t *testing.T) {
	n := startNode(t)
	n.sendIDs(0, "a", "b")
	n.sendIDs(2, "c")       // A new plain record gets a real offset.
	n.sendIDs(-1, "a")      // a duplicate
	n.sendIDs(-1, "d", "d") // a duplicate within one batch
	n.sendIDs(-1, "e!", "=plain", "e", "b")
	n.sendIDs(-1, "e")
	n.wantValues("a", "b", "c", "d", "=plain")
	if got := n.Metrics().Pending; got != 1 {
		t.Errorf("%d records are pending, want only e", got)
	}
	n.clock.Advance(time.Minute)
	n.idle()
	n.wantValues("a", "b", "c", "d", "=plain", "e!")
	if got := n.Metrics().Topics[0].Duplicates; got != 5 {
		t.Errorf("%d duplicates are counted, not 5", got)
	}
	n.clock.Advance(7*24*time.Hour - time.Minute - 1)
	n.sendIDs(-1, "a")
	n.clock.Advance(1)
	n.sendIDs(6, "a")
	n.sendIDs(-1, "a")
}

func TestMessageIDsCanBeSwitchedOff(t *testing.T) {
	n := startWithConfigs(t, metadata.ConfigDedupEnable, "false")
	n.sendIDs(0, "a")
	n.sendIDs(1, "a")
	n.set(metadata.ConfigDedupEnable, "true")
	n.sendIDs(2, "a")
	n.set(metadata.ConfigScheduleEnable, "false")
	n.sendIDs(-1, "a")
	n.sendIDs(3, "b!") // The delay header is ignored.
	n.set(metadata.ConfigDedupTTL, "1000")
	n.clock.Advance(time.Second)
	n.sendIDs(4, "a")
	n.wantValues("a", "a", "a", "b!", "a")
}

// TestADuplicateWaitsForItsOriginal checks that a duplicate is not dropped before its original is
// durable. A crash could otherwise keep the drop and lose the original.
func TestADuplicateWaitsForItsOriginal(t *testing.T) {
	n := startNode(t)
	first := n.append(n.withIDs("a"))
	if _, err := n.try(n.withIDs("a"), nil); !errors.Is(err, errGate) {
		t.Fatalf("a duplicate of an unsynced record: %v", err)
	}
	n.powerCut()
	if first.IsDone() {
		t.Fatal("it was acknowledged")
	}
	n.sendIDs(0, "a")
	n.wantValues("a")
}

// TestMessageIDsSurvive sends everything again after each way to end a process, with and without the
// index.
func TestMessageIDsSurvive(t *testing.T) {
	cut := func(n *node) { n.fs = n.fs.Crash(0, rand.New(rand.NewPCG(1, 2))) }
	for _, tc := range []struct {
		name string
		end  func(n *node)
		late time.Duration // extra lifetime of an ID that is replayed from the partition log
	}{
		{"clean stop", func(n *node) { _ = n.Manager.Close() }, 0},
		{"kill", func(n *node) { n.fs = n.fs.Crash(1, rand.New(rand.NewPCG(1, 2))) }, time.Hour},
		{"power cut", cut, time.Hour},
		{"power cut and no index", func(n *node) {
			cut(n)
			_ = n.fs.RemoveAll("/data/index")
		}, time.Hour},
		{"clean stop and no index", func(n *node) {
			_ = n.Manager.Close()
			_ = n.fs.RemoveAll("/data/index")
		}, time.Hour},
	} {
		for _, checkpoint := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, checkpoint %v", tc.name, checkpoint), func(t *testing.T) {
				n := startNode(t)
				n.sendIDs(0, "a", "b")
				n.sendIDs(-1, "c!", "a")
				if checkpoint {
					if err := n.CheckpointAll(); err != nil {
						t.Fatal(err)
					}
				}
				n.sendIDs(2, "d")
				n.clock.Advance(time.Hour)
				tc.end(n)
				n.open()
				for _, id := range []string{"a", "b", "c", "d"} {
					n.sendIDs(-1, id)
				}
				n.wantValues("a", "b", "d", "c!")
				n.clock.Advance(7*24*time.Hour - time.Hour - 1)
				n.sendIDs(-1, "a", "b", "c", "d")
				n.clock.Advance(1 + tc.late)
				n.sendIDs(4, "a", "b", "c", "d")
			})
		}
	}
}

// TestMessageIDsOutliveTheirRecords removes records by retention, DeleteRecords or compaction, and
// then removes the index.
func TestMessageIDsOutliveTheirRecords(t *testing.T) {
	fill := func(n *node) (ids []string) {
		for i := range 60 {
			id := fmt.Sprintf("%d=%01000d", i, 0)
			n.sendIDs(batch.Offset(i), id)
			ids = append(ids, id)
		}
		return ids
	}
	for _, tc := range []struct {
		name string
		take func(n *node) error
	}{
		{"retention", func(n *node) error {
			n.set(metadata.ConfigRetentionBytes, "20000")
			return n.Retain()
		}},
		{"deletion", func(n *node) error {
			_, err := n.part().DeleteRecords(context.Background(), 50)
			return err
		}},
		{"compaction", func(n *node) error {
			n.set(metadata.ConfigCleanupPolicy, "compact")
			n.set("min.cleanable.dirty.ratio", "0.01")
			n.set(metadata.ConfigDedupEnable, "false") // Rewrite the keys, so that the old records are removed.
			for i := range 60 {
				n.sendIDs(batch.Offset(60+i), fmt.Sprintf("%d=%01000d", i, 1))
			}
			n.set(metadata.ConfigDedupEnable, "true")
			n.CompactAll()
			return nil
		}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			n := startNode(t)
			ids := fill(n)
			before := n.values()
			if err := tc.take(n); err != nil {
				t.Fatal(err)
			}
			if left := n.values(); slices.Contains(left, before[0]) {
				t.Fatalf("all %d records are there", len(left))
			}
			n.fs = n.fs.Crash(0, rand.New(rand.NewPCG(1, 2)))
			if err := n.fs.RemoveAll("/data/index"); err != nil {
				t.Fatal(err)
			}
			n.open()
			end := n.part().LogEnd()
			for _, id := range ids {
				n.sendIDs(-1, id)
			}
			if got := n.part().LogEnd(); got != end {
				t.Errorf("the log grew from %d to %d", end, got)
			}
		})
	}
}

// TestAFullDiskForgetsTheIDs checks that the retry of a batch that a full disk rejected is not a
// duplicate.
func TestAFullDiskForgetsTheIDs(t *testing.T) {
	n, disk, _ := startFaulty(t)
	n.sendIDs(0, "a")
	disk.Add(vfs.Fault{Op: vfs.OpAllocate, Glob: "*.log", Times: 1, Err: vfs.ErrNoSpace})
	large := "b=" + strings.Repeat("x", 900_000)
	if _, err := n.try(n.withIDs(large, "c"), nil); !errors.Is(err, partition.ErrStorage) {
		t.Fatalf("got %v, want ErrStorage", err)
	}
	disk.Clear()
	n.sendIDs(1, "c", large)
}

// TestDeleteRecordsWithIDsOnFullDisk covers message IDs that cannot be copied to the staging log.
// Their records may be deleted only if the index has the IDs durably.
func TestDeleteRecordsWithIDsOnFullDisk(t *testing.T) {
	n, disk, _ := startFaulty(t)
	n.set(metadata.ConfigInternalSegmentBytes, "16384")
	for i := range 60 {
		n.sendIDs(batch.Offset(i), fmt.Sprintf("%d=%01000d", i, 0))
	}
	if err := n.part().Checkpoint(nil); err != nil {
		t.Fatal(err)
	}
	disk.SetFree(0)
	if _, err := n.part().DeleteRecords(context.Background(), 50); !errors.Is(err, partition.ErrStorage) {
		t.Fatalf("deleting the only durable copy of the IDs returned %v", err)
	}
	if _, checkpoints, _ := n.keeper.Backlog(); checkpoints != 1 {
		t.Error("no checkpoint is requested, so the next deletion would fail too")
	}
	disk.SetFree(-1)
	if err := n.CheckpointAll(); err != nil {
		t.Fatal(err)
	}
	disk.SetFree(0)
	n.deleteBelow(40, 40)
	n.set(metadata.ConfigRetentionBytes, "1")
	if err := n.Retain(); err != nil || n.part().LogStart() <= 40 {
		t.Errorf("retention: %v; the log starts at %d", err, n.part().LogStart())
	}
	disk.SetFree(-1)
	n.powerCut()
	for i := range 60 {
		n.sendIDs(-1, fmt.Sprint(i))
	}
}

func TestMessageIDsExpire(t *testing.T) {
	n := startWithConfigs(t, metadata.ConfigDedupTTL, "600000")
	for i := range 100 {
		n.sendIDs(batch.Offset(i), fmt.Sprint(i))
		n.clock.Advance(time.Minute)
		if i%10 == 0 {
			if err := n.CheckpointAll(); err != nil {
				t.Fatal(err)
			}
			n.SweepIDs()
		}
	}
	if s := n.part().Stats().MessageIDs; s.IDs > 12 || s.IDs == 0 {
		t.Errorf("%d IDs are stored, of which 10 are unexpired", s.IDs)
	}
}

func TestMalformedMessageIDs(t *testing.T) {
	n := startNode(t)
	for _, id := range []string{"", strings.Repeat("x", 256)} {
		b := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
		for _, id := range []string{"ok", id} {
			if err := b.Append(batch.RecordFields{Headers: []batch.Header{
				{Key: batch.HeaderMessageID, Value: []byte(id)},
			}}); err != nil {
				t.Fatal(err)
			}
		}
		raw, err := b.Build(nil)
		if err != nil {
			t.Fatal(err)
		}
		_, err = n.try(raw, nil)
		var bad *batch.RecordError
		var control *batch.ControlError
		if !errors.As(err, &bad) || bad.Index != 1 || !errors.As(err, &control) {
			t.Errorf("an id of %d bytes: %v", len(id), err)
		}
	}
	if n.part().LogEnd() != 0 {
		t.Error("something was appended")
	}
}

// TestABatchOfVeryManyMessageIDs checks that one ID over the limit rejects the batch, with an error
// that names the record.
func TestABatchOfVeryManyMessageIDs(t *testing.T) {
	n := startNode(t)
	b := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
	for _, count := range []int{dedup.BatchMax, dedup.BatchMax + 1} {
		b.Reset(batch.BuilderOptions{BaseTimestamp: clock.ToMs(n.clock.Now())}.NoProducer())
		add := func(headers ...batch.Header) {
			if err := b.Append(batch.RecordFields{TimestampMs: clock.ToMs(n.clock.Now()), Headers: headers}); err != nil {
				t.Fatal(err)
			}
		}
		add() // A record without an ID does not count.
		for i := range count {
			add(batch.Header{Key: batch.HeaderMessageID, Value: fmt.Append(nil, count, i)})
		}
		raw, err := b.Build(nil)
		if err != nil {
			t.Fatal(err)
		}
		raw, err = batch.Recompress(raw, compression.Zstd, 0, validator.InflatedBytesMax)
		if err != nil {
			t.Fatal(err)
		}
		_, err = n.try(raw, nil)
		if count == dedup.BatchMax {
			if err != nil {
				t.Errorf("%d ids: %v", count, err)
			}
			continue
		}
		var bad *batch.RecordError
		if !errors.As(err, &bad) || bad.Index != dedup.BatchMax+1 || !strings.Contains(err.Error(), "at most") {
			t.Errorf("%d ids: %v", count, err)
		}
	}
	if end := n.part().LogEnd(); end != dedup.BatchMax+1 {
		t.Errorf("the log ends at %d", end)
	}
}
