package replication

import (
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/tier/tiertest"
)

// TestTierSurvivesARestartDuringAnOutage is K 14301.
func TestTierSurvivesARestartDuringAnOutage(t *testing.T) {
	n := startTierNode(t)
	n.spill(100)
	if keys := n.requests(n.powerCut); len(keys) > 0 {
		t.Fatalf("the start has asked for %q", keys)
	}
	n.bucket.SetHook(tiertest.Down)
	local := n.part().LocalStart()
	n.write(100)
	if err := n.tryUpload(); err == nil || !strings.Contains(n.state().UploadProblem, "is down") {
		t.Fatalf("the upload gives %v, and the status is %+v", err, n.state())
	}
	n.must(n.Retain())
	if got := n.offsetFor(partition.EarliestTimestamp); got != 0 || n.state().WaitingBytes < 100_000 {
		t.Fatalf("the earliest offset is %d, and the status %+v", got, n.state())
	}
	n.wantRetriable(local-1, "is down")
	n.bucket.SetHook(nil)
	n.spill(0)
	n.wantFrom(0)
	if s := n.state(); s.UploadProblem != "" || s.Overdue != 0 || n.part().DiskBytes() > 32<<10 {
		t.Fatalf("%d bytes are local, and the status is %+v", n.part().DiskBytes(), s)
	}
}

// TestTierTrimsAQuietPartition is K 14766 and, with a timestamp in the future, K 22873.
func TestTierTrimsAQuietPartition(t *testing.T) {
	for _, ahead := range []time.Duration{0, 50 * time.Minute} {
		n := startTierNode(t)
		n.set(metadata.ConfigLocalRetentionMs, "60000")
		n.append(stamped(t, n.clock.Now().Add(ahead), -1, -1, rec{value: "only"}))
		n.idle()
		n.upload()
		if n.part().LocalStart() != 0 || n.state().End != 0 {
			t.Fatalf("a new record has moved: %+v", n.state())
		}
		for range 2 {
			n.clock.Advance(61 * time.Second)
			n.upload()
		}
		if n.part().DiskBytes() != 0 {
			t.Fatalf("with a timestamp %v ahead, the record is still local", ahead)
		}
		n.wantCommitted("only")
	}
}

// TestTierResumesAfterACrash is R 8959: no record follows the crash.
func TestTierResumesAfterACrash(t *testing.T) {
	for i, kind := range []string{".manifest.copy", ".data", ".page", ".manifest", ".manifest.copy"} {
		n := startTierNode(t)
		n.write(60)
		if i > 0 {
			n.recordRun()
		}
		crashed := n.fs
		n.before("put", kind, func() error {
			crashed = n.fs.Crash(0, rand.New(rand.NewPCG(1, 2)))
			n.bucket.SetHook(tiertest.Down)
			return tiertest.ErrDown
		})
		if n.tryUpload() == nil {
			t.Fatal("the upload has succeeded")
		}
		n.fs = crashed
		n.open()
		n.bucket.SetHook(nil)
		n.spill(0)
		n.collect()
		n.wantFrom(0)
		n.wantNoGarbage()
	}
}

// TestTierDeletionDuringAnUpload is R 4624 and R 11579.
func TestTierDeletionDuringAnUpload(t *testing.T) {
	for i, at := range [][2]string{{"list", "/"}, {"put", ".manifest"}, {"put", ".data"}, {"put", ".manifest"}} {
		for _, start := range []batch.Offset{2, 50} {
			n := startTierNode(t)
			n.write(100)
			if i > 1 {
				n.recordRun()
			}
			n.before(at[0], at[1], func() error { n.deleteBelow(start, start); return nil })
			n.upload()
			n.wantFrom(start)
			n.spill(0)
			n.powerCut()
			n.collect()
			n.wantFrom(start)
			n.wantNoGarbage()
		}
	}
}

// TestTierHidesAbortedRecords includes K 17659: one footer is enough, however far the marker is.
func TestTierHidesAbortedRecords(t *testing.T) {
	n := startTierNode(t)
	n.write(5)
	n.appendTxn(n.txn(7, 0, 0, rec{value: "aborted"}))
	n.write(100)
	n.upload()
	if s := n.state(); s.End != 5 || !strings.Contains(s.UploadProblem, "transaction") {
		t.Fatalf("with an open transaction at 5, the status is %+v", s)
	}
	n.end(7, 0, false)
	n.appendTxn(n.txn(7, 0, 1, rec{value: "committed"}))
	n.end(7, 0, true)
	n.sent = append(n.sent, "committed")
	n.spill(50)
	n.must(n.CheckpointAll())
	n.restart()
	n.wantLabels(n.sent)
	if keys := n.requests(func() { n.must(n.readAt(5)) }); len(keys) > 4 {
		t.Fatalf("a cold read has asked for %q", keys)
	}
}

func TestTierDeliversWithoutTheStore(t *testing.T) {
	n := startTierNode(t)
	n.put(rec{"soon", new(10)}, rec{"late", new(1_000_000)})
	n.advance(time.Second)
	n.sent = []string{"soon"}
	n.spill(60)
	keys := n.requests(func() {
		n.must(n.Close())
		n.must(n.fs.RemoveAll("/data/" + datadir.Index))
		n.open()
		n.advance(time.Hour)
	})
	if len(keys) > 0 {
		t.Fatalf("the rebuild or the delivery has asked for %q", keys)
	}
	n.wantLabels(append(n.sent, "late"))
}

func TestTierHonorsTheCopyConfigs(t *testing.T) {
	n := startTierNode(t)
	n.set(metadata.ConfigLocalRetentionBytes, "")
	step := func(config, value string, want batch.Offset) {
		t.Helper()
		n.set(config, value)
		n.upload()
		if n.state().End != want {
			t.Fatalf("with %s=%s, the uploads end at %d, want %d", config, value, n.state().End, want)
		}
	}
	n.write(70)
	step(metadata.ConfigRemoteCopyDisable, "true", 0)
	step(metadata.ConfigRemoteCopyLagMs, "100000", 0)
	step(metadata.ConfigRemoteCopyDisable, "false", 0)
	step(metadata.ConfigRemoteCopyLagMs, "50000", 16)
	step(metadata.ConfigRemoteCopyLagBytes, "20000", 48)
	step(metadata.ConfigRemoteCopyLagMs, "0", 68)
}

func TestTierTakesAFormerlyCompactedLog(t *testing.T) {
	n := untieredNode(t)
	n.compacted()
	for i := range 120 {
		n.append(n.keyedFrom(batch.ProducerID(i/10), batch.Sequence(i%10), string(rune('a'+i*i%23)), padded(i), nil))
	}
	n.idle()
	n.CompactAll()
	n.set(metadata.ConfigCleanupPolicy, "delete")
	n.set(metadata.ConfigRemoteStorageEnable, "true")
	n.sent = n.committed()
	if len(n.sent) > 40 {
		t.Fatalf("compaction has left %d records", len(n.sent))
	}
	n.spill(60)
	n.wantLabels(n.sent)
}

func TestTierKnowsRemoteEpochs(t *testing.T) {
	n := startTierNode(t)
	first := n.part().LeaderEpoch()
	for range 4 {
		n.spill(41)
		n.restart()
	}
	if _, end := n.part().EpochEnd(first); end < 41 {
		t.Fatalf("without the manifest, the first epoch ends at %d", end)
	}
	n.upload()
	for i := range batch.LeaderEpoch(4) {
		if epoch, end := n.part().EpochEnd(first + i); epoch != first+i || end != batch.Offset(41*(i+1)) {
			t.Fatalf("epoch %d is reported as %d, with the end %d", first+i, epoch, end)
		}
	}
}

func TestTierRefusesAnotherStore(t *testing.T) {
	n := startTierNode(t)
	other := &tiertest.Store{}
	n.tiering.Open = other.Open
	n.restart()
	n.write(60)
	if err := n.tryUpload(); err == nil || len(other.Keys("")) > 0 {
		t.Fatalf("the upload gives %v, and has written %q", err, other.Keys(""))
	}
	n.wantFrom(0)
	spec := TopicSpec{Name: "u", Partitions: 1, ReplicationFactor: -1, Configs: n.Image().Topic("t").Configs}
	if _, err := n.CreateTopic(spec, false); !errors.Is(err, metadata.ErrInvalidConfig) {
		t.Fatalf("creating another topic gives %v", err)
	}
}

func TestTierReportsAndRepairsDamage(t *testing.T) {
	for name, harm := range map[string]func([]byte) []byte{
		"missing":     func([]byte) []byte { return nil },
		"truncated":   func(p []byte) []byte { return p[:len(p)/2] },
		"base offset": func(p []byte) []byte { p[7] ^= 1; return p },
		"footer":      func(p []byte) []byte { p[strings.LastIndex(string(p), `"end":`)+6] ^= 2; return p },
	} {
		t.Run(name, func(t *testing.T) {
			n := startTierNode(t)
			n.spill(60)
			key := n.objectAt(4)
			intact := n.bucket.Peek(key)
			n.bucket.Poke(key, harm(slices.Clone(intact)))
			n.wantRetriable(4, key)
			n.must(n.readAt(8))
			n.must(n.CollectRemote())
			if !strings.Contains(n.state().Damage, "before offset 8") {
				t.Fatalf("the status is %+v", n.state())
			}
			n.bucket.Poke(key, intact)
			// These records are still local: the first in a page, and the second in the manifest.
			n.bucket.Poke(n.objectAt(44), nil)
			n.bucket.Poke(n.objectAt(48), nil)
			for _, list := range n.bucket.Keys(".copy") {
				n.bucket.Poke(strings.TrimSuffix(list, ".copy"), []byte("{}"))
			}
			n.wantFrom(0)
			n.must(n.CollectRemote())
			for _, list := range n.bucket.Keys(".copy") {
				n.bucket.Poke(list, nil)
			}
			n.write(60)
			n.must(n.Retain())
			n.spill(0)
			n.collect()
			n.wantFrom(0)
			if n.state().Damage != "" {
				t.Fatal(n.state().Damage)
			}
		})
	}
}

func TestTierAdoptsAManifest(t *testing.T) {
	for _, isMissing := range []bool{false, true} {
		n := startTierNode(t)
		n.spill(100)
		n.deleteBelow(4, 4)
		n.upload()
		n.deleteBelow(5, 5) // This drops no object.
		n.upload()
		n.setFile(datadir.TierCopy, nil)
		path := n.partDir() + "/" + datadir.Tier
		n.must(n.fs.WriteFileAtomic(path, []byte("garbled")))
		if isMissing {
			n.must(n.fs.Remove(path))
		}
		n.restart()
		n.wantRetriable(5, "remote storage")
		n.write(50)
		before := n.bucket.Keys("")
		if n.tryUpload() == nil {
			t.Fatal("the uploads go on")
		}
		n.wantRetriable(5, metadata.ConfigRemoteTakeover)
		n.collect()
		if !slices.Equal(before, n.bucket.Keys("")) {
			t.Fatal("a partition without a root has changed the store")
		}
		n.set(metadata.ConfigRemoteTakeover, "true")
		n.spill(0)
		n.collect()
		n.wantFrom(5)
		n.wantNoGarbage()
	}
}

func TestTierRationsSmallObjects(t *testing.T) {
	n := startTierNode(t)
	n.set(metadata.ConfigLocalRetentionMs, "60000")
	for range 120 {
		n.append(stamped(t, n.clock.Now().Add(-time.Hour), -1, -1, rec{value: "late"}))
		n.advance(time.Second)
		n.upload()
	}
	n.clock.Advance(time.Minute)
	n.upload()
	if len(n.bucket.Keys(".data")) > 40 || n.part().DiskBytes() > 0 {
		t.Fatalf("there are %d objects and %d local bytes", len(n.bucket.Keys(".data")), n.part().DiskBytes())
	}
}

func TestTierTakesAnUnmountedShareForAnOutage(t *testing.T) {
	n := startTierNode(t)
	n.spill(60)
	share := map[string][]byte{}
	for _, key := range n.bucket.Keys("") {
		share[key] = n.bucket.Peek(key)
		n.bucket.Poke(key, nil)
	}
	n.write(60)
	if n.tryUpload() == nil || n.CollectRemote() == nil || n.state().Damage != "" {
		t.Fatalf("the status is %+v", n.state())
	}
	n.wantRetriable(0, "--remote-storage")
	for _, key := range append(n.bucket.Keys(""), slices.Collect(maps.Keys(share))...) {
		n.bucket.Poke(key, share[key])
	}
	n.spill(0)
	n.wantFrom(0)
}
