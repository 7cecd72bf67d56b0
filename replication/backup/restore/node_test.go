package restore

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/objectstore"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/tier"
)

const dataDir = "/data"

// began is the start of simulated time, also in package synctest.
var began = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// inBubble is synctest.Test for a test that compresses, and that is not parallel. The pooled zstd
// encoders and decoders have channels, which must not leave their bubble. Two collections empty the pools.
func inBubble(t *testing.T, test func(*testing.T)) {
	defer runtime.GC()
	defer runtime.GC()
	synctest.Test(t, test)
}

// node is a single node in manual mode.
type node struct {
	hasLostData, isLocalOnly bool
	*replication.Manager
	t     *testing.T
	fs    *vfs.Crash
	clock *clock.Manual
	logs  *observer.ObservedLogs
}

func tryNode(t *testing.T, fs *vfs.Crash, now time.Time) (*node, error) {
	return tryTieredNode(t, fs, now, nil)
}

// tiering returns the config for a bucket, which may be nil.
func tiering(bucket objectstore.Store) tier.Config {
	if bucket == nil {
		return tier.Config{}
	}
	return tier.Config{
		Open: func(context.Context) (objectstore.Store, error) { return bucket, nil }, DeleteDelay: time.Second,
		Sizes: tier.Sizes{ObjectBytes: 9000, BlockBytes: 5000, PageObjects: 3},
	}
}

func tryTieredNode(t *testing.T, fs *vfs.Crash, now time.Time, bucket objectstore.Store) (n *node, err error) {
	core, logs := observer.New(zap.WarnLevel)
	n = &node{t: t, fs: fs, clock: clock.NewManual(now), logs: logs}
	n.Manager, err = replication.Open(replication.Options{
		DataDir: dataDir, FS: fs, Clock: n.clock, Manual: true, JournalBytes: 8 * 64 << 10, WheelSize: 512,
		CompactionMapBytes: 1 << 20, Logger: zap.New(core), Remote: tiering(bucket),
	})
	return n, err
}

func (n *node) create(name string, partitions int32, configs ...string) {
	spec := replication.TopicSpec{
		Name: name, Partitions: partitions, ReplicationFactor: -1, Internal: strings.HasPrefix(name, "__"),
		Configs: map[string]string{metadata.ConfigInternalSegmentBytes: "16384"},
	}
	for _, c := range configs {
		key, value, _ := strings.Cut(c, "=")
		spec.Configs[key] = value
	}
	must(n.CreateTopic(spec, false))
}

func partitionOf(m *replication.Manager, topic string, index int) *partition.Partition {
	return must(m.Partition(m.Image().Topic(topic).ID, int32(index)))
}

// record builds a batch of one record. text is KEY=VALUE, and each header NAME=VALUE.
func record(o batch.BuilderOptions, text string, headers ...string) batch.Batch {
	key, value, _ := strings.Cut(text, "=")
	b, f := batch.NewBuilder(o), batch.RecordFields{TimestampMs: o.BaseTimestamp, Key: []byte(key)}
	if value != "" {
		f.Value = []byte(value)
	}
	for _, h := range headers {
		name, v, _ := strings.Cut(h, "=")
		f.Headers = append(f.Headers, batch.Header{Key: name, Value: []byte(v)})
	}
	check(b.Append(f))
	return must(b.Build(nil))
}

func plain(now time.Time) batch.BuilderOptions {
	return batch.BuilderOptions{BaseTimestamp: clock.ToMs(now)}.NoProducer()
}

func (n *node) await(ack *progress.Ack, err error) {
	check(err)
	check(n.RunUntilIdle())
	must(ack.Result())
}

func (n *node) send(topic string, index int, text string, headers ...string) {
	b := record(plain(n.clock.Now()), text, headers...)
	n.await(partitionOf(n.Manager, topic, index).Append(n.t.Context(), b, partition.AppendOptions{}))
}

// begin opens a transaction with one record.
func (n *node) begin(topic string, index int, id batch.ProducerID, text string, headers ...string) {
	b := record(batch.BuilderOptions{BaseTimestamp: clock.ToMs(n.clock.Now()), ProducerID: id}, text, headers...)
	b.SetAttributes(b.Attributes() | 0x10)
	b.SealCRC()
	n.await(partitionOf(n.Manager, topic, index).Append(n.t.Context(), b, partition.AppendOptions{Transactional: true}))
}

func (n *node) end(topic string, index int, id batch.ProducerID, commit bool) {
	n.await(partitionOf(n.Manager, topic, index).EndTransaction(producers.TxnMarker{ProducerID: id, Commit: commit}))
}

func (n *node) advance(d time.Duration) {
	n.clock.Advance(d)
	check(n.RunUntilIdle())
}

func (n *node) backUp(s objectstore.Store) string { return must(n.tryBackUp(n.Cuts(), s)).ID }

func (n *node) tryBackUp(from cut.Source, s objectstore.Store) (*backup.Result, error) {
	n.clock.Advance(time.Second)
	return backup.Create(n.t.Context(), from, s, backup.CreateOptions{
		Clock: n.clock, Workers: 1, ChunkBytes: 12000, Compress: true, AcceptRollback: n.hasLostData,
		LocalOnly: n.isLocalOnly,
		Wait: func(_ context.Context, d time.Duration) error {
			n.advance(d)
			return nil
		},
	})
}

// visible returns what a read_committed consumer sees. Of a compacted topic it returns the last value
// of each key.
func visible(p *partition.Partition, isCompacted bool) (texts []string) {
	data, state, err := p.Read(nil, partition.FetchRead{From: p.LogStart(), CurrentEpoch: -1, LastFetchedEpoch: -1})
	check(err)
	for from := state.LogStart; from < state.LastStable; {
		err = tier.Await(context.Background(), func() (err error) {
			data, state, err = p.Read(data[:0], partition.FetchRead{
				From: from, MaxBytes: 1 << 20, MinOne: true, CurrentEpoch: -1, LastFetchedEpoch: -1, ReadCommitted: true,
			})
			return err
		})
		check(err)
		if len(data) == 0 {
			break
		}
		for rest := data; len(rest) > 0; rest = rest[batch.Batch(rest).Length():] {
			b := batch.Batch(rest[:batch.Batch(rest).Length()])
			from = b.LastOffset() + 1
			isAborted := func(a partition.AbortedTxn) bool { return a.ProducerID == b.ProducerID() }
			if !b.IsControl() && !slices.ContainsFunc(state.Aborted, isAborted) {
				texts = appendTexts(texts, b, isCompacted)
			}
		}
	}
	return texts
}

func appendTexts(texts []string, b batch.Batch, isCompacted bool) []string {
	r := must(batch.NewReader(b, 1<<20))
	defer r.Close()
	for {
		one, ok, err := r.Next()
		check(err)
		if !ok {
			return texts
		}
		key := string(one.Key) + "="
		if isCompacted {
			texts = slices.DeleteFunc(texts, func(text string) bool { return strings.HasPrefix(text, key) })
		}
		if one.Value != nil {
			texts = append(texts, key+string(one.Value))
		}
	}
}

// contents describes the partitions of a node, one in each line.
func (n *node) contents() string {
	var out strings.Builder
	for _, t := range n.Image().Topics() {
		for i := range t.Partitions {
			p := partitionOf(n.Manager, t.Name, i)
			fmt.Fprintln(&out, t.ID, p.Name(), p.LogStart(), p.LastStable(), p.HighWatermark(),
				visible(p, t.Config.CleanupCompact))
		}
	}
	return out.String()
}

// future starts a node on a copy of a disk, and returns its contents once all records are due.
func future(t *testing.T, fs *vfs.Crash, now time.Time, bucket objectstore.Store) string {
	t.Helper()
	n := must(tryTieredNode(t, fs.CrashClone(0, nil), now, bucket))
	defer n.Close()
	if n.Image().Restore() != nil {
		if warnings := n.logs.FilterMessageSnippet("rebuilding").All(); len(warnings) > 0 {
			t.Fatalf("the first start warns: %v", warnings)
		}
		must(n.FinishRestore(t.Context(), replication.FinishOptions{}))
	}
	n.advance(time.Hour)
	return n.contents()
}

// history writes random records to a node, and makes backups of it.
type history struct {
	*node
	rng     *rand.Rand
	store   objectstore.Store
	bucket  objectstore.Store // the remote storage of the node and of its restores, or nil
	objects *vfs.Faulty
	backups []snapshot
	serial  int
	open    []batch.ProducerID // in partition 0 of the topic plain
}

// snapshot is a backup, with the future of the node from which it was made.
type snapshot struct {
	id, future string
	at         time.Time
}

func newHistory(t *testing.T, seed uint64) *history { return newHistoryWith(t, seed, nil) }

func newHistoryWith(t *testing.T, seed uint64, bucket objectstore.Store) *history {
	h := &history{
		node: must(tryTieredNode(t, vfs.NewCrash(seed), began, bucket)), rng: rand.New(rand.NewPCG(seed, 1)), bucket: bucket,
	}
	t.Cleanup(func() { check(h.Close()) })
	h.objects = vfs.NewFaulty(vfs.NewCrash(1))
	h.store = objectstore.NewDir(h.objects, "/backups")
	h.create("plain", 2)
	h.create("compacted", 1, "cleanup.policy=compact", "delete.retention.ms=1", "min.cleanable.dirty.ratio=0.01")
	return h
}

func (h *history) step() {
	h.serial++
	text, index := fmt.Sprintf("k%d=%02000d", h.rng.IntN(8), h.serial), h.rng.IntN(2)
	delay := fmt.Sprintf("chronos-schedule-delay=%dms", 1+h.rng.IntN(1<<h.rng.IntN(17)))
	switch n := h.rng.IntN(100); {
	case n < 10:
		h.send("plain", index, text, fmt.Sprint("chronos-message-id=", h.rng.IntN(30)))
	case n < 25:
		h.send("plain", index, text, delay)
	case n < 35:
		h.send("plain", index, text, delay, fmt.Sprint("chronos-schedule-id=", h.rng.IntN(4)))
	case n < 55:
		h.send("compacted", 0, text)
	case n < 60:
		h.send("compacted", 0, text[:3])
	case n < 70:
		h.open = append(h.open, batch.ProducerID(h.serial))
		h.begin("plain", 0, batch.ProducerID(h.serial), text)
	case n < 82 && len(h.open) > 0:
		at := h.rng.IntN(len(h.open))
		h.end("plain", 0, h.open[at], index == 0)
		h.open = slices.Delete(h.open, at, at+1)
	case n < 92:
		h.advance(time.Second)
	case n < 96:
		h.CompactAll()
		h.CleanStaging()
	case n < 98:
		p := partitionOf(h.Manager, "plain", index)
		must(p.DeleteRecords(h.t.Context(), p.LogStart()+batch.Offset(h.rng.Int64N(int64(p.LogEnd()-p.LogStart())+1))))
	case h.Image().Topic("passing") == nil:
		h.create("passing", 2)
		h.send("passing", 1, text, delay)
	default:
		check(h.DeleteTopic(h.Image().Topic("passing").ID))
	}
}

// grow takes random steps, and then a backup.
func (h *history) grow(steps int) snapshot {
	for range steps {
		h.step()
		h.upload()
	}
	s := snapshot{id: h.backUp(h.store), at: h.clock.Now()}
	s.future = future(h.t, h.fs, s.at, h.bucket)
	h.backups = append(h.backups, s)
	return s
}

func (h *history) restore(fs vfs.FS, id string) (*Result, error) {
	return Run(h.t.Context(), h.store, Options{FS: fs, DataDir: dataDir, BackupID: id, Workers: 1, Remote: h.bucket})
}

// want checks that a disk has exactly the given backup.
func (h *history) want(fs *vfs.Crash, s snapshot) {
	h.t.Helper()
	if got := future(h.t, fs, s.at, h.bucket); got != s.future {
		short := strings.NewReplacer(strings.Repeat("0", 1996), "")
		h.t.Fatalf("backup %s is restored as\n%s\nwant\n%s", s.id, short.Replace(got), short.Replace(s.future))
	}
}
