package restore

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/inspect"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/objectstore"
	"github.com/chronosdb/chronosdb/replication/tier/tiertest"
)

// This is the history of issue 7819 of redpanda-data/redpanda, and a delivery in the remote range.
func TestTieredRestoreWhereTheTiersMeet(t *testing.T) {
	h, _ := newTieredHistory(t, 1)
	h.send("plain", 0, "k=scheduled", "chronos-schedule-delay=1s")
	h.advance(time.Minute)
	h.begin("plain", 0, 1, "k=aborted")
	h.begin("plain", 0, 2, "k=aborted")
	h.begin("plain", 0, 3, "k=committed")
	h.spill(10)
	h.end("plain", 0, 1, false)
	h.spill(20)
	marker := h.first().LogEnd()
	h.end("plain", 0, 2, false)
	h.end("plain", 0, 3, true)
	h.upload()
	s := h.grow(0)
	if at := h.first().LocalStart(); at < 15 || at > marker || strings.Contains(s.future, "aborted") ||
		strings.Count(s.future, "scheduled") != 1 || !strings.Contains(s.future, "committed") {
		t.Fatalf("the source's local log starts at %d, and it has %s", at, s.future)
	}
	h.wantRestorable(s)

	// Without its snapshot, a partition knows only the transactions of its local log.
	dir := datadir.PartitionDir(h.Image().Topic("plain").ID, 0)
	check(h.Close())
	check(h.fs.Remove(h.fs.PathJoin(dataDir, datadir.Topics, dir, datadir.ProducerSnapshot)))
	h.node = must(tryTieredNode(t, h.fs, h.clock.Now(), h.bucket))
	h.wantRestorable(h.grow(0))
}

func TestTieredRestoresBesideTheirSource(t *testing.T) {
	h, bucket := newTieredHistory(t, 1)
	h.spill(40)
	s, other, disk := h.grow(0), vfs.NewCrash(1), vfs.NewCrash(1)
	must(h.restore(other, s.id))
	before := bucket.Keys(".data")
	if r := must(h.restore(disk, s.id)); r.RemoteBytes < 2*r.Bytes {
		t.Errorf("the restore is %+v", r)
	}
	n := must(tryTieredNode(t, disk, s.at, bucket))
	defer n.Close()
	must(n.FinishRestore(t.Context(), replication.FinishOptions{}))
	n.create("new", 1, "remote.storage.enable=true")
	n.spill(20)
	n.collect()
	if got := len(visible(n.first(), false)); got != 60 || n.first().LocalStart() <= 40 {
		t.Errorf("the restored node has %d records, and its local log starts at %d", got, n.first().LocalStart())
	}
	check(n.DeleteTopic(n.Image().Topic("plain").ID))
	n.collect()
	if !slices.Equal(bucket.Keys(".data"), before) {
		t.Errorf("the bucket has %q, want %q", bucket.Keys(".data"), before)
	}
	h.want(h.fs, s)
	check(h.DeleteTopic(h.Image().Topic("plain").ID))
	h.collect()
	h.want(other, s)
}

func TestTieredUpdatesMatchTheSource(t *testing.T) {
	seeds.Long(t)
	for seed := range uint64(seeds.Count(6)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h, bucket := newTieredHistory(t, seed)
			standby := vfs.NewCrash(seed)
			update := func(s snapshot, isTiered bool) {
				o := Options{FS: standby, DataDir: dataDir, BackupID: s.id, Workers: 1 + int(seed%3)}
				if isTiered {
					o.Remote = bucket
				}
				must(Run(t.Context(), h.store, o))
				h.want(standby, s)
			}
			for range 8 {
				h.spill(h.rng.IntN(20))
				update(h.grow(h.rng.IntN(80)), seed%3 != 2)
			}
			for range 8 {
				update(h.backups[h.rng.IntN(len(h.backups))], h.rng.IntN(3) > 0)
			}
			for _, dir := range must(inspect.Verify(t.Context(), inspect.VerifyOptions{FS: standby, DataDir: dataDir})) {
				if dir.Problems > 0 {
					t.Errorf("%s has problems", dir.Name)
				}
			}
		})
	}
}

// failAfter lets a bucket fail all requests after the next n.
func failAfter(bucket *tiertest.Store, n int) {
	bucket.SetHook(func(_ context.Context, _, _ string, do func() error) error {
		n--
		if n < 0 {
			return tiertest.ErrDown
		}
		return do()
	})
}

func TestTieredStandby(t *testing.T) {
	h, bucket := newTieredHistory(t, 1)
	h.spill(60)
	first, disk := h.grow(0), vfs.NewCrash(1)
	failAfter(bucket, 12)
	if _, err := h.restore(disk, ""); err == nil {
		t.Fatal("the restore succeeds during an outage")
	}
	bucket.SetHook(nil)
	if r := must(h.restore(disk, "")); r.FetchedBytes > r.RemoteBytes/2 {
		t.Errorf("the resumed restore is %+v", r)
	}
	must(h.first().DeleteRecords(t.Context(), 7))
	h.spill(10)
	second := h.grow(0)
	failAfter(bucket, 6)
	if _, err := h.restore(disk, ""); err == nil {
		t.Fatal("the update succeeds during an outage")
	}
	bucket.SetHook(nil)
	h.want(disk, first)
	if r := must(h.restore(disk, "")); r.FetchedBytes > r.RemoteBytes/2 {
		t.Errorf("the update is %+v", r)
	}
	h.want(disk, second)

	for _, key := range bucket.Keys("restored-") {
		bucket.Poke(key, nil)
	}
	third := h.grow(0)
	must(h.restore(disk, ""))
	h.want(disk, third)

	check(h.DeleteTopic(h.Image().Topic("plain").ID))
	must(h.restore(disk, h.backUp(h.store)))
	if len(bucket.Keys("restored-")) != 2 {
		t.Errorf("want only the marker and the claim in %q", bucket.Keys("restored-"))
	}
}

func TestTieredUpdateSurvivesPowerFailures(t *testing.T) {
	seeds.Long(t)
	h, bucket := newTieredHistory(t, 1)
	h.spill(20)
	first, disk := h.grow(0), vfs.NewCrash(1)
	must(h.restore(disk, ""))
	h.spill(10)
	second := h.grow(0)
	bucket.SetHook(func(_ context.Context, op, _ string, do func() error) error {
		if op != "delete" {
			return do()
		}
		if id, _, _ := Current(disk.CrashClone(0, nil), dataDir); id != second.id {
			t.Error("an object is deleted before the update is durable")
		}
		return nil // The earlier disks below need it.
	})
	for _, fs := range cutsDuring(disk, func(fs vfs.FS) { must(h.restore(fs, "")) }) {
		bucket.SetHook(tiertest.Down)
		o := Options{FS: fs, DataDir: dataDir, Workers: 1, Remote: bucket}
		_, err := Run(t.Context(), objectstore.NewDir(vfs.NewCrash(1), "/gone"), o)
		bucket.SetHook(nil)
		id, _, _ := Current(fs, dataDir)
		if id == "" {
			t.Fatalf("without both stores, the update ends with %v", err)
		}
		h.want(fs, map[string]snapshot{first.id: first, second.id: second}[id])
	}
}

func TestTieredCluster(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h, bucket := newTieredHistory(t, 1)
		h.spill(30)
		first := h.grow(0)
		must(h.first().DeleteRecords(t.Context(), 7))
		h.spill(10)
		second := h.grow(0)
		<-time.After(time.Minute)
		s := newSite(t, 3)
		s.bucket = bucket
		wantRoots := func(want int) {
			t.Helper()
			if all := fmt.Sprint(bucket.Keys("restored-")); strings.Count(all, ".manifest.copy") != want {
				t.Fatalf("want %d manifests in %s", want, all)
			}
		}
		s.restore(h.store, first.id, 0, 1)
		s.restore(h.store, second.id, 0, 2)
		wantRoots(2)
		s.restore(h.store, second.id, 1)
		wantRoots(1)

		twin := Options{FS: vfs.NewCrash(1), DataDir: dataDir, Peers: s.peers, Remote: bucket}
		if _, err := Run(t.Context(), h.store, twin); !errors.Is(err, ErrRemoteInUse) {
			t.Errorf("an equal restore ends with %v", err)
		}
		twin.Name = "drill"
		must(Run(t.Context(), h.store, twin))
		wantRoots(2)

		s.start(0, 1, 2)
		s.finish(0, second.future)
		next := objectstore.NewDir(vfs.NewCrash(1), "/next")
		for _, node := range s.nodes() { // Two of them relay the reads.
			must(backup.Create(t.Context(), s.broker(node).m.Cuts(), next,
				backup.CreateOptions{Clock: simulated{clock.Real()}, Full: true}))
		}
		h.store, second.id, second.at = next, "", time.Now()
		h.wantRestorable(second)
	})
}

func TestTieredTwinsGetTheirOwnAreas(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		h, bucket := newTieredHistory(t, 1)
		h.spill(20)
		h.backUp(h.store)
		areas := map[string]bool{}
		for range 2 {
			s := newSite(t, 1)
			s.restore(h.store, "", 0)
			s.bucket = bucket
			s.start(0)
			n := &node{Manager: s.broker(0).m}
			n.set(metadata.ConfigRemoteStorageEnable, "true")
			s.until("records are uploaded", func() bool { return s.leader("plain", 0).LocalStart() > 0 })
			status, _ := n.first().RemoteStatus()
			areas[status.Area] = true
			s.stop(0)
		}
		if len(areas) != 2 {
			t.Errorf("two clusters share %v", areas)
		}
	})
}
