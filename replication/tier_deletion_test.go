package replication

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/objectstore"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/tier/tiertest"
)

// TestTierCountsBytesOnce is K 22661.
func TestTierCountsBytesOnce(t *testing.T) {
	n := startTierNode(t)
	n.set(metadata.ConfigRetentionBytes, "100000")
	n.spill(100)
	n.restart()
	n.upload()
	n.must(n.Retain())
	n.wantFrom(0)
	n.write(9)
	n.must(n.Retain())
	n.wantFrom(8)
}

// TestTierMovesTheStartBeforeObjectsVanish is K 14349.
func TestTierMovesTheStartBeforeObjectsVanish(t *testing.T) {
	n := startTierNode(t)
	n.spill(100)
	first := n.objectAt(0)
	n.set(metadata.ConfigRetentionMs, "90500")
	n.before("get", ".data", func() error {
		n.must(n.Retain())
		n.upload()
		return errors.Join(n.CollectRemote(), n.CollectRemote())
	})
	n.must(n.readAt(0)) // The fetch has begun before retention.
	n.set(metadata.ConfigRetentionMs, "-1")
	n.powerCut()
	n.wantFrom(8)
	n.clock.Advance(tierDelay) // The delay counts from before the restart.
	n.must(n.CollectRemote())
	if n.bucket.Peek(first) != nil {
		t.Fatal("the expired object is still there")
	}
	n.wantFrom(8)
	n.wantNoGarbage()
}

// TestTierExpiresDuringAnOutage is K 21049.
func TestTierExpiresDuringAnOutage(t *testing.T) {
	n := startTierNode(t)
	n.set(metadata.ConfigRetentionMs, "600000")
	n.spill(64)
	n.bucket.SetHook(tiertest.Down)
	n.restart()
	n.write(32)
	n.clock.Advance(time.Hour)
	n.write(40)
	n.must(n.Retain())
	n.wantFrom(96)
	n.bucket.SetHook(nil)
	n.spill(0)
	n.collect()
	n.wantFrom(96)
	n.wantNoGarbage()
}

func TestTierKeepsNewRecordsBeforeOldOnes(t *testing.T) {
	n := startTierNode(t)
	n.write(16)
	for i := range 60 {
		n.sent = append(n.sent, padded(-i))
		n.append(stamped(t, n.clock.Now().Add(-time.Hour), -1, -1, rec{value: padded(-i)}))
	}
	n.spill(0)
	n.set(metadata.ConfigRetentionMs, "600000")
	n.must(n.Retain())
	n.wantFrom(0)
}

func TestTierRetentionWaitsForShareGroups(t *testing.T) {
	n := startTierNode(t)
	n.set(metadata.ConfigRetentionWaits, "true")
	n.set(metadata.ConfigRetentionMs, "600000")
	n.GuardRetention(func(limits map[*partition.Partition]batch.Offset) { limits[n.part()] = 9 })
	n.spill(100)
	n.clock.Advance(time.Hour)
	n.upload()
	n.must(n.Retain())
	n.wantFrom(8)
	if n.part().DiskBytes() > 0 {
		t.Fatal("local retention waits too")
	}
}

// TestTierSearchesByTime is R 18097 and R 16479.
func TestTierSearchesByTime(t *testing.T) {
	n := startTierNode(t)
	began := n.clock.Now().UnixMilli()
	n.spill(100)
	n.deleteBelow(7, 7)
	for i := range int64(100) {
		if got := n.offsetFor(began + 1000*i + 1); got != batch.Offset(max(i, 7)) {
			t.Fatalf("second %d has the offset %d", i, got)
		}
	}
	var late, greatest batch.Offset
	keys := n.requests(func() { late, greatest = n.offsetFor(began+200_000), n.offsetFor(partition.MaxTimestamp) })
	if late != -1 || greatest != 99 || len(keys) > 0 {
		t.Fatalf("the searches have found %d and %d, and asked for %q", late, greatest, keys)
	}
}

// TestTierPurgesADeletedTopic is R 6796, with a recreated topic and with objects of others.
func TestTierPurgesADeletedTopic(t *testing.T) {
	n := startTierNode(t)
	n.spill(60)
	area, configs := n.state().Area, n.Image().Topic("t").Configs
	object := n.objectAt(0)
	foreign := []string{area + "/0/notes.txt", area + "0" + object[len(area):]}
	for _, key := range foreign {
		n.bucket.Poke(key, []byte("x"))
	}
	n.collect()
	n.bucket.SetHook(tiertest.Down)
	n.must(n.DeleteTopic(n.topic.ID))
	if n.CollectRemote() == nil {
		t.Fatal("the purge has succeeded during the outage")
	}
	n.powerCut()
	n.bucket.SetHook(nil)
	var err error
	n.topic, err = n.CreateTopic(TopicSpec{Name: "t", Partitions: 1, ReplicationFactor: -1, Configs: configs}, false)
	n.must(errors.Join(err, n.CollectRemote(), n.CollectRemote()))
	n.bucket.Poke(object+".copy", []byte("a late upload"))
	n.clock.Advance(tierDelay)
	n.must(n.CollectRemote())
	if n.bucket.Peek(object) == nil {
		t.Fatal("the purge has not waited")
	}
	n.sent = nil
	n.spill(60)
	n.collect()
	if left := n.bucket.Keys(area); !slices.Equal(left, foreign) || len(n.Image().RetiredAreas()) > 0 {
		t.Fatalf("%q are left, and the retired areas are %q", left, n.Image().RetiredAreas())
	}
	n.wantFrom(0)
}

func TestTierIsTurnedOffAndOn(t *testing.T) {
	n := startTierNode(t)
	n.spill(60)
	off := map[string]*string{metadata.ConfigRemoteStorageEnable: nil}
	if err := n.SetConfigs(n.topic.ID, off); !errors.Is(err, metadata.ErrInvalidConfig) {
		t.Fatalf("turning tiering off without consent gives %v", err)
	}
	n.set(metadata.ConfigRemoteDelete, "true")
	n.must(n.SetConfigs(n.topic.ID, off))
	n.set(metadata.ConfigRemoteStorageEnable, "true")
	start := n.part().LocalStart()
	n.write(60)
	n.must(n.Retain()) // The state still names the retired area.
	n.spill(0)
	n.collect()
	n.wantFrom(start)
	n.wantNoGarbage()
	n.must(n.SetConfigs(n.topic.ID, off))
	start = n.part().LocalStart()
	n.write(60)
	n.upload()
	n.powerCut()
	n.collect()
	n.wantFrom(start)
	if len(n.bucket.Keys("")) != 1 {
		t.Fatalf("the store has %q", n.bucket.Keys(""))
	}
}

func TestTierFreesAFullStore(t *testing.T) {
	n := startTierNode(t)
	n.spill(60)
	n.bucket.SetHook(func(_ context.Context, op, _ string, do func() error) error {
		if op == "put" {
			return objectstore.ErrFull
		}
		return do()
	})
	wantObjects := func(want int) {
		t.Helper()
		for range 2 {
			_, _ = n.tryUpload(), n.CollectRemote()
			n.clock.Advance(tierDelay)
		}
		if got := len(n.bucket.Keys(".data")); got != want {
			t.Fatalf("the store has %d data objects, want %d", got, want)
		}
	}
	n.deleteBelow(20, 20)
	wantObjects(9)
	n.wantFrom(20)
	n.must(n.DeleteTopic(n.topic.ID))
	wantObjects(0)
}

func TestTierCollectsNothingOnAGuess(t *testing.T) {
	n := startTierNode(t)
	n.spill(60)
	n.before("put", ".manifest", func() error { n.collect(); return nil }) // The upload is slow.
	n.spill(60)
	n.wantFrom(0)
	pages := map[string][]byte{}
	for _, key := range n.bucket.Keys(".page") {
		pages[key] = n.bucket.Peek(key)
		n.bucket.Poke(key, nil)
	}
	for range 2 {
		n.clock.Advance(tierDelay)
		if n.CollectRemote() == nil {
			t.Error("the collection has ignored the missing pages")
		}
	}
	for key, page := range pages {
		n.bucket.Poke(key, page)
	}
	n.wantFrom(0)
}
