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
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/validator"
)

// set changes one config of the node's topic; "" returns it to its default.
func (n *node) set(name, value string) {
	n.t.Helper()
	set := map[string]*string{name: &value}
	if value == "" {
		set[name] = nil
	}
	if err := n.SetConfigs(n.topic.ID, set); err != nil {
		n.t.Fatal(err)
	}
}

// keyed builds a batch with one record for each key. An empty string means no key.
func (n *node) keyed(keys ...string) batch.Batch {
	n.t.Helper()
	now := batch.UnixMs(n.clock.Now().UnixMilli())
	b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
	for i, key := range keys {
		f := batch.RecordFields{TimestampMs: now, Value: fmt.Append(nil, "v", i)}
		if key != "" {
			f.Key = []byte(key)
		}
		if err := b.Append(f); err != nil {
			n.t.Fatal(err)
		}
	}
	out, err := b.Build(nil)
	if err != nil {
		n.t.Fatal(err)
	}
	return out
}

// TestMinInsyncReplicas checks that min.insync.replicas is capped at the number of replicas.
func TestMinInsyncReplicas(t *testing.T) {
	n := startNode(t)
	n.set(metadata.ConfigMinInsyncReplicas, "2")
	for _, all := range []bool{true, false} {
		b := n.batch(-1, -1, rec{value: "a"})
		if _, err := n.part().Append(context.Background(), b, partition.AppendOptions{AllReplicas: all}); err != nil {
			t.Fatalf("with acks=all %v: %v", all, err)
		}
	}
	n.idle()
	n.wantValues("a", "a")
}

// TestCompactedTopicRequiresKeys checks that a keyless record rejects its entire batch, with or
// without compression and scheduling.
func TestCompactedTopicRequiresKeys(t *testing.T) {
	for _, enable := range []string{"true", "false"} {
		n := startNode(t)
		n.set(metadata.ConfigScheduleEnable, enable)
		if _, err := n.try(n.keyed("", "a"), nil); err != nil {
			t.Fatal(err)
		}
		n.set(metadata.ConfigCleanupPolicy, "compact")
		packed, err := batch.Recompress(n.keyed("a", "", "b", ""), compression.Zstd, 0, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		for _, b := range []batch.Batch{n.keyed("a", "", "b", ""), packed} {
			_, err := n.try(b, nil)
			if !errors.Is(err, validator.ErrKeyless) {
				t.Fatalf("got %v", err)
			}
			want := "Compacted topic cannot accept message without key in topic partition t-0."
			if !slices.Equal(blamed(err), []int{1, 3}) || validator.BlamedRecords(err)[1].Err.Error() != want ||
				err.Error() != "One or more records have been rejected due to 2 record errors in total: "+want {
				t.Fatalf("got %v for the records %v", err, blamed(err))
			}
		}
		// A scheduled record is checked when it is produced, not when it is delivered.
		if _, err := n.try(n.batch(5, 0, rec{"later", new(1000)}), nil); !errors.Is(err, validator.ErrKeyless) {
			t.Fatalf("a scheduled record without a key gave %v", err)
		}
		if _, err := n.try(n.keyed("a", "b"), nil); err != nil {
			t.Fatal(err)
		}
		n.set(metadata.ConfigCleanupPolicy, "delete")
		if _, err := n.try(n.keyed(""), nil); err != nil {
			t.Fatal(err)
		}
		n.idle()
		n.wantValues("v0", "v1", "v0", "v1", "v0")
	}
}

func TestKeylessRecordsAreBounded(t *testing.T) {
	n := startNode(t)
	n.set(metadata.ConfigCleanupPolicy, "compact,delete")
	_, err := n.try(n.keyed(make([]string, 500)...), nil)
	if len(blamed(err)) != 100 || !strings.Contains(err.Error(), "500 record errors") {
		t.Fatalf("got %v", err)
	}
}

// TestPendingOutlivesCompaction checks that a keyless pending record is still delivered after its
// topic becomes compacted.
func TestPendingOutlivesCompaction(t *testing.T) {
	n := startNode(t)
	n.append(n.batch(5, 0, rec{"later", new(1000)}))
	n.idle()
	n.set(metadata.ConfigCleanupPolicy, "compact")
	n.clock.Advance(time.Second)
	n.idle()
	n.wantValues("later")
}

// TestCompressionLevels: a change of codec or level is used by the next append.
func TestCompressionLevels(t *testing.T) {
	n := startNode(t)
	rng := rand.New(rand.NewPCG(1, 2))
	text := ""
	for len(text) < 100_000 {
		text += fmt.Sprintf("user-%d clicked on item-%d; ", rng.IntN(500), rng.IntN(5000))
	}
	size := func() int64 {
		before := n.part().Stats().Log.Bytes
		n.append(n.batch(-1, -1, rec{value: text}))
		n.idle()
		return n.part().Stats().Log.Bytes - before
	}
	plain := size()
	for codec, level := range map[string][2]string{"gzip": {"1", "9"}, "zstd": {"1", "22"}, "lz4": {"1", "17"}} {
		n.set(metadata.ConfigCompressionType, codec)
		n.set("compression."+codec+".level", level[0])
		low := size()
		n.set("compression."+codec+".level", level[1])
		if high := size(); low >= plain || high >= low {
			t.Errorf("%s: %d bytes plain, %d at level %s, %d at %s", codec, plain, low, level[0], high, level[1])
		}
	}
	n.set(metadata.ConfigCompressionType, "uncompressed")
	if got := size(); got != plain {
		t.Errorf("uncompressed: %d bytes, plain %d", got, plain)
	}
}

// aged builds a batch whose timestamps have the given offsets from now.
func (n *node) aged(offsets ...time.Duration) batch.Batch {
	n.t.Helper()
	stamp := func(d time.Duration) batch.UnixMs { return batch.UnixMs(n.clock.Now().Add(d).UnixMilli()) }
	b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: stamp(offsets[0])}.NoProducer())
	for _, d := range offsets {
		if err := b.Append(batch.RecordFields{TimestampMs: stamp(d), Value: []byte("a")}); err != nil {
			n.t.Fatal(err)
		}
	}
	out, err := b.Build(nil)
	if err != nil {
		n.t.Fatal(err)
	}
	return out
}

// TestTimestampLimits checks that the limits apply to every record, compressed or not, except under
// LogAppendTime.
func TestTimestampLimits(t *testing.T) {
	const hour = time.Hour
	n := startNode(t)
	send := func(want bool, offsets ...time.Duration) {
		t.Helper()
		packed, err := batch.Recompress(n.aged(offsets...), compression.Zstd, 0, 1<<20)
		if err != nil {
			t.Fatal(err)
		}
		for _, b := range []batch.Batch{n.aged(offsets...), packed} {
			_, err := n.try(b, nil)
			if (err == nil) != want || err != nil && !errors.Is(err, validator.ErrInvalidTimestamp) {
				t.Errorf("%v from now, %v: got %v", offsets, b.Codec(), err)
			}
		}
	}
	send(true, 0, hour, -100_000*hour) // the defaults
	send(false, 0, hour+time.Millisecond, 0)
	n.set(metadata.ConfigTimestampAfterMax, "0")
	send(true, 0, -hour)
	send(false, 0, time.Millisecond)
	n.set(metadata.ConfigTimestampBeforeMax, "60000")
	send(true, -time.Minute)
	send(false, 0, -time.Minute-time.Millisecond, 0)
	n.set(metadata.ConfigTimestampType, "LogAppendTime")
	send(true, hour, -hour, 100*hour)
	n.set(metadata.ConfigTimestampType, "")
	send(false, hour)
}

// TestLogAppendTime checks that the response and the stored batch have the server's time, until the
// topic returns to CreateTime.
func TestLogAppendTime(t *testing.T) {
	n := startNode(t)
	n.set(metadata.ConfigTimestampType, "LogAppendTime")
	packed, err := batch.Recompress(n.aged(-time.Hour, 0), compression.Gzip, 0, 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	now := batch.UnixMs(n.clock.Now().UnixMilli())
	for i, b := range []batch.Batch{n.aged(-time.Hour, 0), packed, n.aged(-time.Hour, 0)} {
		want := now
		if i == 2 {
			n.set(metadata.ConfigTimestampType, "CreateTime")
			want = -1
		}
		ack := n.append(b)
		n.idle()
		if r, err := ack.Result(); err != nil || r.LogAppendTime != want {
			t.Errorf("batch %d: the response has %d, %v; want %d", i, r.LogAppendTime, err, want)
		}
	}
	var stamps []batch.UnixMs
	err = n.part().ReadAll(0, func(b batch.Batch) error {
		r, err := batch.NewReader(b, 1<<20)
		if err != nil {
			return err
		}
		defer r.Close()
		for {
			rec, ok, err := r.Next()
			if err != nil || !ok {
				return err
			}
			stamps = append(stamps, b.Timestamp(rec))
		}
	})
	hourAgo := now - batch.UnixMs(time.Hour.Milliseconds())
	if want := []batch.UnixMs{now, now, now, now, hourAgo, now}; err != nil || !slices.Equal(stamps, want) {
		t.Errorf("stored timestamps %v, want %v; %v", stamps, want, err)
	}
}

// TestIndexInterval checks that a change of index.interval.bytes applies from the next append.
func TestIndexInterval(t *testing.T) {
	n := startNode(t)
	n.set(metadata.ConfigInternalSegmentBytes, "1000000")
	entries := func() int64 {
		for range 40 {
			n.append(n.batch(-1, -1, rec{value: strings.Repeat("x", 200)}))
		}
		n.idle()
		before := n.part().Stats().Log.Segments
		if err := partition.NewProbe(n.part()).Log(progress.PartitionLog).Roll(); err != nil {
			t.Fatal(err)
		}
		if err := n.part().Checkpoint(nil); err != nil {
			t.Fatal(err)
		}
		names, err := n.fs.List(n.partDir())
		if err != nil {
			t.Fatal(err)
		}
		names = slices.DeleteFunc(names, func(s string) bool { return !strings.HasSuffix(s, ".index") })
		slices.Sort(names)
		info, err := n.fs.Stat(n.fs.PathJoin(n.partDir(), names[before-1]))
		if err != nil {
			t.Fatal(err)
		}
		return info.Size()
	}
	wide := entries()
	n.set(metadata.ConfigIndexInterval, "300")
	if narrow := entries(); wide == 0 || narrow < 5*wide {
		t.Errorf("40 batches have an index of %d bytes, with index.interval.bytes=300 one of %d", wide, narrow)
	}
}

// TestSegmentConfigs: segment.ms, its jitter and max.compaction.lag.ms roll at the next append.
func TestSegmentConfigs(t *testing.T) {
	n := startNode(t)
	grow := func(after time.Duration) int {
		n.clock.Advance(after)
		n.append(n.batch(-1, -1, rec{value: "a"}))
		n.idle()
		return n.part().Stats().Log.Segments
	}
	if got := grow(0); got != 1 {
		t.Fatalf("%d segments", got)
	}
	n.set(metadata.ConfigSegmentMs, "10000")
	if got := grow(9999 * time.Millisecond); got != 1 {
		t.Fatalf("before segment.ms: %d segments", got)
	}
	if got := grow(time.Millisecond); got != 2 {
		t.Fatalf("at segment.ms: %d segments", got)
	}
	// max.compaction.lag.ms counts only where the topic is compacted, which refuses keyless records.
	n.set(metadata.ConfigMaxCompactionLag, "10")
	if got := grow(20 * time.Millisecond); got != 2 {
		t.Fatalf("not compacted: %d segments", got)
	}
	n.set(metadata.ConfigCleanupPolicy, "compact")
	if _, err := n.try(n.keyed("k"), nil); err != nil || n.part().Stats().Log.Segments != 3 {
		t.Fatalf("at max.compaction.lag.ms: %d segments, %v", n.part().Stats().Log.Segments, err)
	}
}

// TestConfigChangeDuringStagingLogCreation checks that the change also applies to the new staging
// log.
func TestConfigChangeDuringStagingLogCreation(t *testing.T) {
	n := startNode(t)
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	changed := 0
	disk := vfs.NewFaulty(n.fs, vfs.Fault{Op: vfs.OpList, Glob: datadir.Staging, Before: func(string) {
		changed++
		n.set(metadata.ConfigInternalSegmentBytes, "1000000")
	}})
	var err error
	n.Manager, err = Open(Options{DataDir: "/data", FS: disk, Clock: n.clock, Manual: true})
	if err != nil {
		t.Fatal(err)
	}
	for range 10 {
		n.append(n.batch(-1, -1, rec{value: strings.Repeat("x", 5000), delay: new(1 << 30)}))
	}
	n.idle()
	if got := n.part().Stats().Staging.Segments; got != 1 || changed == 0 {
		t.Errorf("%d segments of 50 kB; the limit was raised to 1 MB, %d times", got, changed)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestSegmentJitter: with jitter, segments are sealed at different ages, never above segment.ms.
func TestSegmentJitter(t *testing.T) {
	n := startNode(t)
	n.set(metadata.ConfigSegmentMs, "1000")
	n.set(metadata.ConfigSegmentJitter, "900")
	ages := map[int]bool{}
	age, segments := 0, 1
	for range 400 {
		n.append(n.batch(-1, -1, rec{value: "a"}))
		n.idle()
		if now := n.part().Stats().Log.Segments; now > segments {
			if age > 1000 || age < 100 {
				t.Fatalf("a segment was sealed at the age of %d ms", age)
			}
			ages[age], age, segments = true, 0, now
		}
		age += 50
		n.clock.Advance(50 * time.Millisecond)
	}
	if len(ages) < 4 {
		t.Fatalf("segments were sealed at the ages %v ms only", ages)
	}
}

// TestConfigsSurviveARestart checks that changed configs are in effect immediately after a restart.
func TestConfigsSurviveARestart(t *testing.T) {
	n := startNode(t)
	n.set(metadata.ConfigCleanupPolicy, "compact")
	n.set(metadata.ConfigMinCleanableRatio, "0.25")
	n.set(metadata.ConfigMaxMessageBytes, "10")
	n.set(metadata.ConfigMaxMessageBytes, "")
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	n.open()
	c := n.part().Config()
	if !c.CleanupCompact || c.CleanupDelete || c.MinCleanableDirtyRatio != 0.25 || c.MaxMessageBytes != 1048588 {
		t.Fatalf("after a restart: %+v", c)
	}
	if _, err := n.try(n.keyed(""), nil); !errors.Is(err, validator.ErrKeyless) {
		t.Fatalf("got %v", err)
	}
}

func TestIgnoredConfigsWarn(t *testing.T) {
	n := startNode(t)
	core, logged := observer.New(zap.WarnLevel)
	n.Manager.o.Logger = zap.New(core)
	n.set(metadata.ConfigMessageFormatVersion, "2.8")
	n.set(metadata.ConfigRetentionMs, "5")
	got := logged.FilterField(zap.String("config", "message.format.version")).Len()
	if got != 1 || logged.Len() != 1 {
		t.Fatalf("logged %v", logged.All())
	}
}

func TestValidateOnlyChangesNothing(t *testing.T) {
	n := startNode(t)
	change := func(value string) error {
		return n.ChangeConfigs(n.topic.ID, func(now map[string]string) (map[string]*string, error) {
			if now[metadata.ConfigInternalSegmentBytes] != "16384" {
				t.Errorf("the change sees %v", now)
			}
			return map[string]*string{metadata.ConfigRetentionMs: &value}, nil
		}, true)
	}
	if err := change("77"); err != nil {
		t.Fatal(err)
	}
	if err := change("x"); !errors.Is(err, metadata.ErrInvalidConfig) {
		t.Fatalf("got %v", err)
	}
	if got := n.Image().TopicByID(n.topic.ID).Config.RetentionMs; got != 604800000 {
		t.Fatalf("retention.ms is %d", got)
	}
}

// TestMinCompactionLag checks that compaction skips records younger than the current
// min.compaction.lag.ms.
func TestMinCompactionLag(t *testing.T) {
	n := startNode(t)
	n.compacted()
	n.set(metadata.ConfigMinCompactionLag, "3600000")
	n.fill(10)
	n.CompactAll()
	if m := n.Metrics().Compaction; m.RemovedRecords != 0 {
		t.Fatalf("records of ten seconds were compacted: %+v", m)
	}
	n.clock.Advance(time.Hour)
	n.CompactAll()
	removed := n.Metrics().Compaction.RemovedRecords
	if removed == 0 {
		t.Fatal("nothing was compacted after the lag")
	}
	n.fill(10)
	n.CompactAll()
	if got := n.Metrics().Compaction.RemovedRecords; got != removed {
		t.Fatalf("%d records removed, before %d, although they are young", got, removed)
	}
	n.set(metadata.ConfigMinCompactionLag, "")
	n.CompactAll()
	if got := n.Metrics().Compaction.RemovedRecords; got <= removed {
		t.Error("nothing was compacted without the lag")
	}
}

// TestDeleteRetention checks that a tombstone is kept for delete.retention.ms after its first
// compaction.
func TestDeleteRetention(t *testing.T) {
	n := startNode(t)
	n.compacted()
	n.set(metadata.ConfigMinCleanableRatio, "0")
	n.set(metadata.ConfigDeleteRetention, "10000000")
	tombstones := func() (count int) {
		n.fill(4) // Roll the tombstone's segment.
		n.CompactAll()
		for _, v := range n.values() {
			if v == "" {
				count++
			}
		}
		return count
	}
	n.append(n.keyedFrom(-1, -1, "gone", "", nil))
	if got := tombstones(); got != 1 {
		t.Fatalf("%d tombstones, want the one", got)
	}
	n.clock.Advance(9_000 * time.Second)
	if got := tombstones(); got != 1 {
		t.Fatalf("%d tombstones before delete.retention.ms", got)
	}
	n.clock.Advance(1_000 * time.Second)
	if got := tombstones(); got != 0 {
		t.Fatalf("%d tombstones after delete.retention.ms", got)
	}
}

// TestRetentionBytes checks that retention keeps at least the current retention.bytes.
func TestRetentionBytes(t *testing.T) {
	n := startNode(t)
	n.fill(10)
	size := n.part().Stats().Log.Bytes
	retain := func(bytes string) int64 {
		n.set(metadata.ConfigRetentionBytes, bytes)
		if err := n.Retain(); err != nil {
			t.Fatal(err)
		}
		return n.part().Stats().Log.Bytes
	}
	for _, all := range []string{"", "-1", "-77", "1000000"} {
		if got := retain(all); got != size {
			t.Fatalf("retention.bytes=%s keeps %d of %d bytes", all, got, size)
		}
	}
	if got := retain("50000"); got < 50_000 || got >= 50_000+17_000 {
		t.Errorf("retention.bytes=50000 keeps %d bytes in segments of 16 KiB", got)
	}
	retain("0")
	if n.part().Stats().Log.Segments != 1 {
		t.Errorf("retention.bytes=0 keeps %d segments", n.part().Stats().Log.Segments)
	}
}

// TestSegmentBytes checks that a change of segment.bytes applies from the next append.
func TestSegmentBytes(t *testing.T) {
	n := startNode(t)
	n.set(metadata.ConfigInternalSegmentBytes, "")
	n.set(metadata.ConfigSegmentBytes, "1048576")
	grow := func() int {
		before := n.part().Stats().Log.Segments
		for range 30 {
			n.append(n.batch(-1, -1, rec{value: strings.Repeat("x", 100_000)}))
		}
		n.idle()
		return n.part().Stats().Log.Segments - before
	}
	if got := grow(); got != 2 {
		t.Errorf("3 MB began %d more segments of 1 MiB, want 2", got)
	}
	n.set(metadata.ConfigSegmentBytes, "2147483647")
	if got := grow(); got != 0 {
		t.Errorf("3 MB began %d more segments of 2 GiB", got)
	}
	n.restart()
	n.set(metadata.ConfigSegmentBytes, "1048576")
	if got := grow(); got != 3 {
		t.Errorf("3 MB began %d more segments after the limit was lowered, want 3", got)
	}
}
