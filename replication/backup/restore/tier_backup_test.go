package restore

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/tier/tiertest"
)

// newTieredHistory returns a history whose topic plain keeps one or two segments on the disk.
func newTieredHistory(t *testing.T, seed uint64) (*history, *tiertest.Store) {
	bucket := &tiertest.Store{}
	h := newHistoryWith(t, seed, bucket)
	h.set(metadata.ConfigRemoteStorageEnable, "true")
	h.set(metadata.ConfigLocalRetentionBytes, "4000")
	return h, bucket
}

func (n *node) set(config, value string) {
	check(n.SetConfigs(n.Image().Topic("plain").ID, map[string]*string{config: &value}))
}

func (n *node) first() *partition.Partition { return partitionOf(n.Manager, "plain", 0) }

func (n *node) upload() {
	for must(n.UploadOnce()) {
		check(n.RunUntilIdle())
	}
}

// spill appends records of 2 KB to the first partition, and uploads what it can.
func (n *node) spill(records int) {
	for range records {
		n.send("plain", 0, fmt.Sprintf("k=%02000d", n.first().LogEnd()))
	}
	n.upload()
}

// drain leaves all records of the first partition only in remote storage.
func (n *node) drain() {
	n.set(metadata.ConfigLocalRetentionMs, "1")
	for range 3 {
		n.advance(time.Second)
		n.upload()
	}
	if p := n.first(); p.LocalStart() != p.LogEnd() {
		n.t.Fatalf("the local log has the offsets from %d up to %d", p.LocalStart(), p.LogEnd())
	}
}

func (n *node) collect() {
	for range 3 {
		check(n.CollectRemote())
		n.advance(2 * time.Second)
	}
}

// wantRestorable restores a backup with and without remote storage.
func (h *history) wantRestorable(s snapshot) {
	h.t.Helper()
	untiered := *h
	untiered.bucket = nil
	for _, one := range []*history{h, &untiered} {
		disk := vfs.NewCrash(1)
		r := must(one.restore(disk, s.id))
		if strings.Contains(fmt.Sprint(r.Notes), "Without --remote-storage") != (one.bucket == nil) {
			h.t.Errorf("the restore has the notes %q", r.Notes)
		}
		one.want(disk, s)
	}
}

func TestTieredBackupsReadTheHistoryOnce(t *testing.T) {
	h, bucket := newTieredHistory(t, 1)
	h.spill(40)
	h.backUp(h.store)
	h.spill(20) // The end of the first backup leaves the disk.
	if r := must(h.tryBackUp(h.Cuts(), h.store)); r.ReadBytes != r.Bytes/3 {
		t.Errorf("the second backup reads %d of %d bytes, want a third", r.ReadBytes, r.Bytes)
	}
	h.drain()
	if r := must(h.tryBackUp(h.Cuts(), h.store)); r.ReadBytes == 0 || r.ReadBytes > 12000 {
		t.Errorf("with an empty local log, a backup reads %d bytes, want the last chunk", r.ReadBytes)
	}
	bucket.SetHook(tiertest.Down)
	if r := must(h.tryBackUp(h.Cuts(), h.store)); r.ReadBytes > 0 {
		t.Errorf("the backup of an unchanged partition reads %d bytes", r.ReadBytes)
	}
	bucket.SetHook(nil)
	h.wantRestorable(h.grow(0))
}

func TestTieredBackupFailsWithoutItsObjects(t *testing.T) {
	h, bucket := newTieredHistory(t, 1)
	h.spill(30)
	fails := func(want string) {
		t.Helper()
		_, err := h.tryBackUp(h.Cuts(), h.store)
		if text := fmt.Sprint(err); !strings.Contains(text, want) || !strings.Contains(text, "--local-only") {
			t.Errorf("the backup ends with %v, want %q", err, want)
		}
	}
	bucket.SetHook(tiertest.Down)
	fails("the store is down")
	bucket.SetHook(nil)
	for _, key := range bucket.Keys(".data") {
		bucket.Poke(key, append([]byte{1}, bucket.Peek(key)[1:]...))
	}
	fails("do not match their checksum")
	h.isLocalOnly = true
	h.backUp(h.store)
}

// lateReader is a source that calls a function before the first read.
type lateReader struct {
	cut.Source
	before func()
}

func (l *lateReader) Read(ctx context.Context, dst []byte, r cut.ReadRequest) ([]byte, error) {
	l.before()
	l.before = func() {}
	return l.Source.Read(ctx, dst, r)
}

func TestTieredCutEndsWithItsObjects(t *testing.T) {
	h, _ := newTieredHistory(t, 1)
	h.spill(40)
	r := must(h.tryBackUp(&lateReader{h.Cuts(), func() {
		must(h.first().DeleteRecords(t.Context(), 15))
		h.upload()
		h.collect()
	}}, h.store))
	if r.Cuts != 2 {
		t.Errorf("the backup has taken %d cuts", r.Cuts)
	}
	h.wantRestorable(h.grow(0))
}

func TestTieredLocalOnlyBackups(t *testing.T) {
	h, _ := newTieredHistory(t, 1)
	h.spill(30)
	h.isLocalOnly = true
	if r := must(h.tryBackUp(h.Cuts(), h.store)); r.LocalOnlyPartitions != 1 || r.Bytes > 25000 {
		t.Errorf("the local-only backup is %+v", r)
	}
	h.isLocalOnly = false
	complete := h.grow(0)
	h.wantRestorable(complete)

	h.isLocalOnly = true
	h.backUp(h.store)
	newest := h.backUp(h.store)
	kept := must(backup.Prune(t.Context(), h.store, backup.PruneOptions{Clock: h.clock, Keep: 1})).Kept
	if len(kept) != 2 || kept[0].ID != complete.id || kept[1].ID != newest {
		t.Errorf("a prune keeps %+v", kept)
	}
	for _, topic := range []string{"", "plain"} {
		chosen := must(backup.Open(t.Context(), h.store, "", backup.OpenOptions{Clock: h.clock, Topic: topic}))
		chosen.Close()
		if chosen.ID != complete.id || !strings.Contains(fmt.Sprint(chosen.Notes), newest+" is local-only") {
			t.Errorf("a restore of %q takes %s instead of %s, and notes %q", topic, chosen.ID, complete.id, chosen.Notes)
		}
	}
	h.isLocalOnly = false
	if r := must(h.tryBackUp(h.Cuts(), h.store)); r.ReadBytes > 0 || r.Bytes != kept[0].Bytes {
		t.Errorf("the next complete backup is %+v", r)
	}
}

func TestTieredAfterCompaction(t *testing.T) {
	h := newHistoryWith(t, 1, &tiertest.Store{})
	h.set(metadata.ConfigCleanupPolicy, "compact")
	h.send("plain", 0, "kept=v")
	h.spill(30)
	h.CompactAll()
	h.set(metadata.ConfigCleanupPolicy, "delete")
	h.set(metadata.ConfigRemoteStorageEnable, "true")
	h.drain()
	h.wantRestorable(h.grow(0))
	if n := len(visible(h.first(), false)); n > 20 {
		t.Errorf("compaction has left %d records", n)
	}
}
