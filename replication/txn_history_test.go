package replication

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
)

var (
	txnSeed  = flag.Uint64("txn.seed", 0, "run only the history of transactions of this seed")
	txnSeeds = flag.Int("txn.seeds", 18, "how many histories of transactions to run")
)

// modelBatch is an appended batch in the model.
type modelBatch struct {
	base, end batch.Offset
	id        batch.ProducerID
	epoch     batch.ProducerEpoch
	seq       batch.Sequence
	txn       *modelTxn // nil outside of transactions
	marker    bool
	keys      []string
	values    []string
}

// modelTxn is a transaction in the model.
type modelTxn struct {
	first, marker batch.Offset // marker is NoOffset while it is open
	commit        bool
}

// txnHistory is a partition and a model of it: the list of all batches that are in its log.
type txnHistory struct {
	*node
	name   string
	rng    *rand.Rand
	disk   *vfs.Faulty // wraps node.fs
	policy string      // cleanup.policy
	log    []modelBatch
	stable batch.Offset // the greatest last stable offset that was seen
	steps  int
	bytes  int      // maximum size of a value
	count  int      // number of values so far, which makes each unique
	crash  struct { // state captured by a power cut during an operation
		fs        *vfs.Crash
		highWater batch.Offset
	}
}

// TestTransactionHistories runs random transactions and zombie producers, with power cuts at any
// write, retention, compaction and lost files. A read_committed consumer must see exactly the
// committed transactions, in order.
func TestTransactionHistories(t *testing.T) {
	first, last := uint64(1), uint64(seeds.Count(*txnSeeds))
	if *txnSeed != 0 {
		first, last = *txnSeed, *txnSeed
	}
	for seed := first; seed <= last; seed++ {
		h := startTxnHistory(t, seed)
		for range h.steps {
			h.step()
			h.check()
		}
		h.endAll()
		h.check()
		if got := h.part().LastStable(); got != h.part().LogEnd() {
			t.Fatalf("%s: with nothing open, the last stable offset is %d of %d", h.name, got,
				h.part().LogEnd())
		}
		h.must(h.Manager.Close())
	}
}

func startTxnHistory(t *testing.T, seed uint64) *txnHistory {
	t.Helper()
	h := &txnHistory{
		name: fmt.Sprintf("-txn.seed=%d", seed), rng: rand.New(rand.NewPCG(seed, 8)),
		policy: [...]string{"delete", "compact", "none"}[seed%3], steps: 120, bytes: 2000,
	}
	if h.policy == "compact" {
		h.steps, h.bytes = 300, 6000
	}
	h.node = &node{
		t: t, fs: vfs.NewCrash(seed), clock: clock.NewManual(time.UnixMilli(1_700_000_000_000)),
	}
	h.reopen()
	configs := map[string]string{
		metadata.ConfigInternalSegmentBytes: "16384", metadata.ConfigRetentionMs: "60000",
		metadata.ConfigMinCleanableRatio: "0", metadata.ConfigDeleteRetention: "5000",
	}
	switch h.policy {
	case "compact":
		configs[metadata.ConfigCleanupPolicy] = "compact"
	case "none":
		configs[metadata.ConfigRetentionMs] = "-1"
	}
	topic, err := h.CreateTopic(TopicSpec{
		Name: "t", Partitions: 1, ReplicationFactor: -1, Configs: configs,
	}, false)
	h.must(err)
	h.topic = topic
	return h
}

func (h *txnHistory) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatalf("%s: %v", h.name, err)
	}
}

func (h *txnHistory) reopen() {
	h.t.Helper()
	h.disk = vfs.NewFaulty(h.fs)
	m, err := Open(Options{DataDir: "/data", FS: h.disk, Clock: h.clock, Manual: true})
	h.must(err)
	h.Manager = m
}

// step runs one random operation, and sometimes cuts the power during it.
func (h *txnHistory) step() {
	h.crash.fs = nil
	if h.rng.IntN(12) == 0 {
		h.disk.Add(vfs.Fault{Nth: 1 + h.rng.IntN(40), Times: 1, Before: func(string) {
			h.crash.highWater = h.part().HighWatermark()
			h.crash.fs = h.fs.CrashClone(h.rng.Float64(), h.rng)
		}})
	}
	id := batch.ProducerID(1 + h.rng.IntN(5))
	switch h.rng.IntN(16) {
	case 0, 1, 2, 3, 4, 5:
		h.write(id)
	case 6, 7, 8:
		h.finish(id, h.rng.IntN(2) == 0)
	case 9:
		h.zombie(id)
	case 10, 11:
		h.must(h.CommitOnce())
	case 12:
		h.must(h.CheckpointAll())
	case 13:
		h.clean()
	case 14:
		h.clock.Advance(time.Duration(h.rng.IntN(20_000)) * time.Millisecond)
	case 15:
		h.restartNow()
	}
	h.disk.Clear()
	if h.crash.fs != nil {
		_ = h.Manager.Close() // The crashed node writes only to the old file system.
		h.fs = h.crash.fs
		h.reopen()
		h.truncateModel()
	}
}

// restartNow restarts cleanly or after a power cut. It may remove files that can be rebuilt from
// the log.
func (h *txnHistory) restartNow() {
	h.crash.fs = nil
	if h.rng.IntN(2) == 0 {
		h.must(h.Manager.Close())
	} else {
		h.crash.highWater = h.part().HighWatermark()
		h.fs = h.fs.Crash(h.rng.Float64(), h.rng)
	}
	dir := h.partDir()
	if h.rng.IntN(3) == 0 {
		_ = h.fs.Remove(h.fs.PathJoin(dir, "txnindex")) // if there is one
	}
	if h.rng.IntN(3) == 0 && h.policy != "delete" {
		// With the delete policy, the snapshot could not be rebuilt from the log.
		_ = h.fs.Remove(h.fs.PathJoin(dir, datadir.ProducerSnapshot))
	}
	h.reopen()
	h.truncateModel()
	h.crash.fs = nil
}

// truncateModel removes the batches that a power cut has lost from the model.
func (h *txnHistory) truncateModel() {
	h.t.Helper()
	end := h.part().LogEnd()
	if end < h.crash.highWater {
		h.t.Fatalf("%s: the log ends at %d, below the high watermark %d", h.name, end, h.crash.highWater)
	}
	for len(h.log) > 0 && h.log[len(h.log)-1].end > end {
		last := h.log[len(h.log)-1]
		if last.marker && last.txn != nil {
			last.txn.marker = batch.NoOffset
		}
		h.log = h.log[:len(h.log)-1]
	}
	h.crash.highWater = 0
}

// producer is the client-side state of a producer.
type producer struct {
	known bool
	epoch batch.ProducerEpoch
	seq   batch.Sequence // next sequence number
	open  *modelTxn
	last  *modelBatch // its last batch in this epoch
}

func (h *txnHistory) producer(id batch.ProducerID) (p producer) {
	for i := range h.log {
		b := &h.log[i]
		if b.id != id {
			continue
		}
		if !p.known || b.epoch > p.epoch {
			p.known, p.epoch, p.seq, p.last = true, b.epoch, 0, nil
		}
		if b.marker {
			p.open = nil
			continue
		}
		p.seq, p.open, p.last = b.seq+batch.Sequence(len(b.values)), b.txn, b
	}
	return p
}

// bumps reports whether a producer gets a new epoch with each transaction.
func bumps(id batch.ProducerID) bool { return id%2 == 0 }

// write appends some records: producer 1 is never transactional.
func (h *txnHistory) write(id batch.ProducerID) {
	p := h.producer(id)
	if h.rng.IntN(8) == 0 && p.last != nil {
		h.retry(p.last)
		return
	}
	b := modelBatch{id: id, epoch: p.epoch, seq: p.seq, txn: p.open}
	for range 1 + h.rng.IntN(3) {
		h.count++
		b.keys = append(b.keys, fmt.Sprint("k", h.rng.IntN(12)))
		b.values = append(b.values, fmt.Sprint(h.count, "/", strings.Repeat("x", h.rng.IntN(h.bytes))))
	}
	ack, err := h.part().Append(h.t.Context(), h.built(&b, id != 1), partition.AppendOptions{
		Transactional: true, EpochPerTxn: bumps(id),
	})
	h.must(err)
	b.end = h.part().LogEnd()
	b.base = b.end - batch.Offset(len(b.values))
	if id != 1 && b.txn == nil {
		b.txn = &modelTxn{first: b.base, marker: batch.NoOffset}
	}
	h.log = append(h.log, b)
	if h.rng.IntN(4) == 0 {
		h.must(h.CommitOnce())
		if r, err := ack.Result(); !ack.IsDone() || err != nil || r.BaseOffset != b.base {
			h.t.Fatalf("%s: got %+v, %v; want base offset %d", h.name, r, err, b.base)
		}
	}
}

func (h *txnHistory) built(b *modelBatch, transactional bool) batch.Batch {
	o := batch.BuilderOptions{
		BaseTimestamp: clock.ToMs(h.clock.Now()), ProducerID: b.id, ProducerEpoch: b.epoch,
		BaseSequence: b.seq,
	}
	if transactional {
		o.Attributes = 0x10
	}
	builder := batch.NewBuilder(o)
	for i, value := range b.values {
		h.must(builder.Append(batch.RecordFields{
			TimestampMs: o.BaseTimestamp, Key: []byte(b.keys[i]), Value: []byte(value),
		}))
	}
	out, err := builder.Build(nil)
	h.must(err)
	return out
}

// retry resends a batch, which must be recognized as a duplicate.
func (h *txnHistory) retry(b *modelBatch) {
	before := h.part().LogEnd()
	_, err := h.part().Append(h.t.Context(), h.built(b, b.id != 1), partition.AppendOptions{
		Transactional: true, EpochPerTxn: bumps(b.id),
	})
	h.must(err)
	if end := h.part().LogEnd(); end != before {
		h.t.Fatalf("%s: the batch at %d was appended again, at %d", h.name, b.base, before)
	}
}

// finish writes a marker, even without an open transaction, as a retrying coordinator does. A late
// batch must then not begin a new transaction.
func (h *txnHistory) finish(id batch.ProducerID, commit bool) {
	if id == 1 {
		return
	}
	p, guard := h.producer(id), h.part().GuardTransaction()
	m := modelBatch{id: id, epoch: p.epoch, marker: true, txn: p.open}
	if bumps(id) {
		m.epoch++
	}
	_, err := h.part().EndTransaction(producers.TxnMarker{ProducerID: id, ProducerEpoch: m.epoch, Commit: commit})
	h.must(err)
	m.end = h.part().LogEnd()
	m.base = m.end - 1
	if m.txn != nil {
		m.txn.marker, m.txn.commit = m.base, commit
	}
	h.log = append(h.log, m)
	late := modelBatch{id: id, epoch: p.epoch, seq: p.seq, keys: []string{"late"}, values: []string{"late"}}
	_, err = h.part().Append(h.t.Context(), h.built(&late, true), partition.AppendOptions{
		Transactional: true, EpochPerTxn: bumps(id), Guard: guard,
	})
	want := producers.ErrInvalidTxnState
	if bumps(id) {
		want = producers.ErrInvalidProducerEpoch
	}
	if !errors.Is(err, want) {
		h.t.Fatalf("%s: a batch after its marker gave %v, want %v", h.name, err, want)
	}
}

// zombie sends a batch and a marker with a fenced producer epoch.
func (h *txnHistory) zombie(id batch.ProducerID) {
	p := h.producer(id)
	if p.epoch == 0 {
		return
	}
	old := modelBatch{id: id, epoch: p.epoch - 1, seq: 0, keys: []string{"old"}, values: []string{"old"}}
	_, err1 := h.part().Append(h.t.Context(), h.built(&old, true), partition.AppendOptions{Transactional: true})
	_, err2 := h.part().EndTransaction(producers.TxnMarker{ProducerID: id, ProducerEpoch: old.epoch})
	for _, err := range []error{err1, err2} {
		if !errors.Is(err, producers.ErrInvalidProducerEpoch) {
			h.t.Fatalf("%s: epoch %d after %d gave %v", h.name, old.epoch, p.epoch, err)
		}
	}
}

func (h *txnHistory) clean() {
	switch h.policy {
	case "delete":
		if h.rng.IntN(2) == 0 {
			h.must(h.Retain())
			return
		}
		start, hw := h.part().LogStart(), h.part().HighWatermark()
		_, err := h.part().DeleteRecords(h.t.Context(), start+batch.Offset(h.rng.IntN(int(hw-start)/4+1)))
		h.must(err)
	case "compact":
		h.CompactAll()
	}
}

func (h *txnHistory) endAll() {
	for id := range batch.ProducerID(6) {
		if id > 1 && h.producer(id).open != nil {
			h.finish(id, true)
		}
	}
	h.must(h.CommitOnce())
}
