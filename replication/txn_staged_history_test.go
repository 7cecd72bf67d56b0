package replication

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/inspect"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

var (
	heldSeed  = flag.Uint64("held.seed", 0, "run only the history of scheduling transactions of this seed")
	heldSeeds = flag.Int("held.seeds", 40, "how many of these histories to run")
)

// stagedTxnHistory schedules records in transactions, with power cuts at any write. The producers
// and their coordinator retry every unacknowledged request, so the expected result is exact.
type stagedTxnHistory struct {
	*node       // the leader
	trio  *trio // nil for a single node
	name  string
	rng   *rand.Rand
	disk  *vfs.Faulty // wraps node.fs
	fail  struct {    // locked, because the index's goroutines may trigger the fault
		sync.Mutex
		armed bool
		crash *vfs.Crash // disk state captured during an operation
	}
	mode      log.Mode
	producers []*stagedProducer
	records   map[string]*stagedRecord // by value
	quiet     bool                     // producers send no new batches
	paused    bool
	shown     map[string]bool // values that were readable when the pause began
	split     int             // non-transactional batches with both plain and scheduled records
}

type stagedProducer struct {
	id      batch.ProducerID
	noTxn   bool // non-transactional; each batch is modeled as a committed transaction
	bumps   bool // it gets a new epoch with each transaction
	epoch   batch.ProducerEpoch
	seq     batch.Sequence
	queue   []*stagedBatch // unacknowledged batches, oldest first
	txn     *stagedTxn
	ending  bool // the outcome is decided, but the marker is not acknowledged
	marker  producers.TxnMarker
	markAck *progress.Ack
}

type stagedTxn struct {
	commit, ended bool
	decidedMs     clock.UnixMs // when the coordinator decided the outcome
	ackedMs       clock.UnixMs // when the marker was acknowledged, or 0
}

type stagedBatch struct {
	raw     batch.Batch
	ack     *progress.Ack
	txn     *stagedTxn
	records []*stagedRecord
}

type stagedRecord struct {
	value   string
	dueMs   clock.UnixMs // 0 for a plain record
	id      string       // message ID
	txn     *stagedTxn
	cancels []*stagedTxn // transactions that cancel this record

	producer *stagedProducer
	number   int  // index among all records
	named    bool // has a schedule ID, so it can be cancelled
	sentMs   clock.UnixMs
	acked    bool // set only for non-transactional records
}

// isCancelled reports whether a cancellation was acknowledged before the record was due.
func (r *stagedRecord) isCancelled() bool {
	return slices.ContainsFunc(r.cancels, func(f *stagedTxn) bool {
		return f.commit && f.ackedMs != 0 && f.ackedMs < r.dueMs
	})
}

// TestTxnStagedHistories checks that committed records appear exactly once, and scheduled records
// only after their due time and commit. Aborted transactions must neither deliver nor cancel
// anything.
func TestTxnStagedHistories(t *testing.T) {
	testenv.Slow(t)
	runStagedTxnHistories(t, false)
}

// TestTxnStagedHistoriesOfAGroup runs the same histories on a Raft group, with failovers instead of
// restarts.
func TestTxnStagedHistoriesOfAGroup(t *testing.T) {
	testenv.Slow(t)
	runStagedTxnHistories(t, true)
}

func runStagedTxnHistories(t *testing.T, isReplicated bool) {
	t.Helper()
	split := 0
	chosen := []uint64{216} // This seed has failed, and so has seed 2.
	for i := range seeds.Count(*heldSeeds) {
		chosen = append(chosen, uint64(i+1))
	}
	if *heldSeed != 0 {
		chosen = []uint64{*heldSeed}
	}
	for _, seed := range chosen {
		h := startStagedTxnHistory(t, seed, isReplicated)
		for range 150 {
			h.step()
			h.check()
		}
		h.settle()
		h.check()
		h.checkAll()
		split += h.split
		dir := h.partDir()
		h.must(h.Manager.Close())
		_, err := inspect.VerifyPartition(dir, inspect.PartitionVerifyOptions{
			FS: h.fs, OnFinding: func(f log.Finding) {
				if f.Severity != log.SeverityInfo {
					t.Fatalf("%s: found %v", h.name, f)
				}
			},
		})
		h.must(err)
		if isReplicated {
			h.trio.close()
		}
	}
	if *heldSeed == 0 && split < seeds.Count(*heldSeeds) {
		t.Fatalf("only %d batches without a transaction had records of both kinds", split)
	}
}

func startStagedTxnHistory(t *testing.T, seed uint64, isReplicated bool) *stagedTxnHistory {
	t.Helper()
	h := &stagedTxnHistory{
		name: fmt.Sprintf("-held.seed=%d", seed), rng: rand.New(rand.NewPCG(seed, 9)),
		records: map[string]*stagedRecord{},
	}
	spec := TopicSpec{
		Name: "t", Partitions: 1, ReplicationFactor: -1,
		Configs: map[string]string{
			metadata.ConfigInternalSegmentBytes: "16384", metadata.ConfigMinCleanableRatio: "0",
			metadata.ConfigCleanupPolicy:   [...]string{"delete", "compact"}[seed%2],
			metadata.ConfigCompressionType: [...]string{"producer", "lz4", "uncompressed"}[seed%3],
			metadata.ConfigTimestampType:   [...]string{"CreateTime", "CreateTime", "LogAppendTime"}[seed/2%3],
		},
	}
	if isReplicated {
		h.trio = startTrioWith(t, seed, spec)
		h.node = h.trio.leader
	} else {
		h.startSingleNode(t, seed, spec)
	}
	for i := range 6 {
		h.producers = append(h.producers, &stagedProducer{
			id: batch.ProducerID(i + 1), bumps: i%2 == 0, noTxn: i >= 4,
		})
	}
	return h
}

func (h *stagedTxnHistory) startSingleNode(t *testing.T, seed uint64, spec TopicSpec) {
	t.Helper()
	if seed%5 == 0 {
		h.mode = log.Periodic
	}
	h.node = &node{
		t: t, fs: vfs.NewCrash(seed), clock: clock.NewManual(time.UnixMilli(1_700_000_000_000)),
	}
	h.reopen()
	var err error
	h.topic, err = h.CreateTopic(spec, false)
	h.must(err)
}

func (h *stagedTxnHistory) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatalf("%s: %v", h.name, err)
	}
}

func (h *stagedTxnHistory) reopen() {
	h.t.Helper()
	h.disk = vfs.NewFaulty(h.fs)
	m, err := Open(Options{
		DataDir: "/data", FS: h.disk, Clock: h.clock, Manual: true, FsyncMode: h.mode,
	})
	h.must(err)
	h.Manager = m
}

// step runs one random operation, and sometimes cuts the power during it.
func (h *stagedTxnHistory) step() {
	what := h.rng.IntN(16)
	if what < 2 && !h.drain() {
		return
	}
	if h.trio != nil {
		h.trio.disturb(h.rng)
	} else if h.mode != log.Periodic && h.rng.IntN(10) == 0 {
		rng := rand.New(rand.NewPCG(h.rng.Uint64(), 0))
		h.fail.armed = true
		h.disk.Add(vfs.Fault{Nth: 1 + h.rng.IntN(30), Times: 1, Before: func(string) {
			h.fail.Lock()
			defer h.fail.Unlock()
			if h.fail.armed {
				h.fail.crash = h.fs.CrashClone(rng.Float64(), rng)
			}
		}})
	}
	var crash *vfs.Crash
	p := h.producers[h.rng.IntN(len(h.producers))]
	switch what {
	case 0:
		h.CleanStaging()
	case 1:
		h.CompactAll()
	case 2, 3:
		h.decide(p, h.rng.IntN(3) > 0)
	case 4, 5:
		h.must(h.CommitOnce())
	case 6:
		_, err := h.DeliverOnce()
		h.must(err)
	case 7:
		h.clock.Advance(time.Duration(h.rng.IntN(3000)) * time.Millisecond)
	case 8:
		h.must(h.CheckpointAll())
	case 9:
		crash = h.fs.CrashClone(h.rng.Float64(), h.rng)
	case 10:
		h.pause(!h.paused)
	default:
		h.stepProducer(p)
	}
	if h.trio != nil {
		if crash != nil {
			h.node = h.trio.failOver(h.rng)
			h.sendAgain()
		}
		return
	}
	h.disk.Clear()
	h.fail.Lock()
	if h.fail.crash != nil {
		crash = h.fail.crash
	}
	h.fail.armed, h.fail.crash = false, nil
	h.fail.Unlock()
	if crash != nil {
		h.powerFailed(crash)
	}
}

// powerFailed restarts from the crashed disk. It may remove files that can be rebuilt from the
// logs.
func (h *stagedTxnHistory) powerFailed(crash *vfs.Crash) {
	dir := h.partDir()
	err := h.Manager.Close() // The crashed node writes only to the old file system.
	if h.mode == log.Periodic {
		h.must(err) // In periodic mode, a power cut would lose acknowledged writes.
	} else {
		h.fs = crash
	}
	if h.rng.IntN(4) == 0 {
		_ = h.fs.Remove(h.fs.PathJoin(dir, datadir.ProducerSnapshot)) // if there is one
	}
	if h.rng.IntN(4) == 0 {
		h.must(h.fs.RemoveAll("/data/index"))
	}
	h.reopen()
	h.sendAgain()
}

// sendAgain marks all unacknowledged requests for a retry.
func (h *stagedTxnHistory) sendAgain() {
	h.pause(h.paused) // The crash may have lost the command.
	for _, p := range h.producers {
		p.markAck = nil
		for _, b := range p.queue {
			b.ack = nil
		}
	}
}

// drain tries to get all batches acknowledged, and reports whether it succeeded. It precedes
// cleaning, because only the producer snapshot can recognize the retry of a cleaned batch, and the
// test may remove that snapshot.
func (h *stagedTxnHistory) drain() bool {
	h.quiet = true
	defer func() { h.quiet = false }()
	left := 0
	for range 8 {
		left = 0
		for _, p := range h.producers {
			if len(p.queue) > 0 {
				h.stepProducer(p)
			}
			left += len(p.queue)
		}
		h.must(h.RunUntilIdle())
	}
	return left == 0
}

// stepProducer performs the next action of a producer or its coordinator.
func (h *stagedTxnHistory) stepProducer(p *stagedProducer) {
	for len(p.queue) > 0 && p.queue[0].ack != nil && p.queue[0].ack.IsDone() {
		_, err := p.queue[0].ack.Result()
		h.must(err)
		if p.noTxn {
			p.queue[0].txn.ackedMs = clock.ToMs(h.clock.Now())
			for _, r := range p.queue[0].records {
				r.acked = true
			}
		}
		p.queue = p.queue[1:]
	}
	for _, b := range p.queue {
		if b.ack == nil {
			h.offer(p, b)
			return
		}
	}
	switch {
	case p.ending:
		h.end(p)
	case len(p.queue) < 3 && !h.quiet:
		h.write(p)
	}
}

// write makes a batch of a few records.
func (h *stagedTxnHistory) write(p *stagedProducer) {
	now := clock.ToMs(h.clock.Now())
	o := batch.BuilderOptions{
		Codec: compression.Codec(h.rng.IntN(5)), Attributes: batch.AttrTransactional, BaseTimestamp: now,
		ProducerID: p.id, ProducerEpoch: p.epoch, BaseSequence: p.seq,
	}
	switch {
	case p.noTxn:
		o.Attributes = 0
		p.txn = &stagedTxn{commit: true, ended: true, decidedMs: now}
	case p.txn == nil:
		p.txn = &stagedTxn{}
	}
	builder := batch.NewBuilder(o)
	scheduled := [3]int{0, 50, 100}[h.rng.IntN(3)] // percent
	var records []*stagedRecord
	plain := 0
	for range 1 + h.rng.IntN(4) {
		f := h.record(p, now, scheduled)
		h.must(builder.Append(f))
		if r := h.records[string(f.Value)]; r != nil { // not a cancellation
			records = append(records, r)
			if r.dueMs == 0 {
				plain++
			}
		}
	}
	if p.noTxn && plain > 0 && plain < len(records) {
		h.split++
	}
	raw, err := builder.Build(nil)
	h.must(err)
	p.seq = raw.LastSequence() + 1
	b := &stagedBatch{raw: raw, txn: p.txn, records: records}
	p.queue = append(p.queue, b)
	h.offer(p, b)
}

// record builds a record that is scheduled with the given probability, in percent. Some are
// cancellations.
func (h *stagedTxnHistory) record(
	p *stagedProducer, now clock.UnixMs, scheduled int,
) batch.RecordFields {
	value := fmt.Sprint("v", len(h.records), strings.Repeat(".", h.rng.IntN(900)))
	f := batch.RecordFields{TimestampMs: now, Key: []byte(value), Value: []byte(value)}
	add := func(key, value string) {
		f.Headers = append(f.Headers, batch.Header{Key: key, Value: []byte(value)})
	}
	isScheduled := h.rng.IntN(100) < scheduled
	if target := h.cancellable(now); isScheduled && target != nil && h.rng.IntN(4) == 0 {
		add(batch.HeaderScheduleCancel, target.value[:strings.IndexByte(target.value+".", '.')])
		target.cancels = append(target.cancels, p.txn)
		return f
	}
	r := &stagedRecord{value: value, txn: p.txn, producer: p, number: len(h.records), sentMs: now}
	h.records[value] = r
	if isScheduled {
		r.dueMs = now + clock.UnixMs(h.rng.IntN(8000)-1000)
		add(batch.HeaderScheduleTs, strconv.FormatInt(int64(r.dueMs), 10))
		r.named = h.rng.IntN(3) > 0
		if r.named {
			add(batch.HeaderScheduleID, value[:strings.IndexByte(value+".", '.')])
		}
	}
	if h.rng.IntN(6) == 0 {
		r.id = fmt.Sprint("id", h.rng.IntN(12))
		add(batch.HeaderMessageID, r.id)
	}
	return f
}

// cancellable returns a random pending record with a schedule ID, or nil.
func (h *stagedTxnHistory) cancellable(now clock.UnixMs) *stagedRecord {
	var all []*stagedRecord
	for _, r := range h.records {
		if r.txn.commit && r.txn.ackedMs != 0 && r.dueMs > now && r.id == "" && r.named {
			all = append(all, r)
		}
	}
	if len(all) == 0 {
		return nil
	}
	slices.SortFunc(all, func(a, b *stagedRecord) int { return strings.Compare(a.value, b.value) })
	return all[h.rng.IntN(len(all))]
}

// offer sends a batch, perhaps again.
func (h *stagedTxnHistory) offer(p *stagedProducer, b *stagedBatch) {
	ack, err := h.tryInTxn(b.raw)
	switch {
	case err == nil:
		b.ack = ack
	case errors.Is(err, errGate):
	case errors.Is(err, partition.ErrMessageIDClaimed):
		if !p.noTxn && b == p.queue[0] { // Abort, because the ID's owner may be waiting for this producer.
			p.seq, p.queue = b.raw.BaseSequence(), nil
			h.setOutcome(p, false)
		}
	default:
		h.t.Fatalf("%s: producer %d: %v", h.name, p.id, err)
	}
}

// decide decides the outcome of a transaction if all its batches are acknowledged.
func (h *stagedTxnHistory) decide(p *stagedProducer, commit bool) {
	if p.txn != nil && !p.noTxn && !p.ending && len(p.queue) == 0 {
		h.setOutcome(p, commit)
	}
}

func (h *stagedTxnHistory) setOutcome(p *stagedProducer, commit bool) {
	p.ending = true
	p.txn.commit, p.txn.ended = commit, true
	p.txn.decidedMs = clock.ToMs(h.clock.Now())
	p.marker = producers.TxnMarker{ProducerID: p.id, ProducerEpoch: p.epoch, Commit: commit}
	if p.bumps {
		p.marker.ProducerEpoch++
	}
}

// end writes the marker unless it is in flight, and finishes the transaction once it is
// acknowledged.
func (h *stagedTxnHistory) end(p *stagedProducer) {
	if p.markAck == nil {
		ack, err := h.part().EndTransaction(p.marker)
		h.must(err)
		p.markAck = ack
	}
	if !p.markAck.IsDone() {
		return
	}
	if p.bumps {
		p.epoch, p.seq = p.marker.ProducerEpoch, 0
	}
	p.txn.ackedMs = clock.ToMs(h.clock.Now())
	p.txn, p.ending, p.markAck = nil, false, nil
}

func isCommitted(f *stagedTxn) bool { return f.commit }

// settle ends all transactions and delivers all pending records.
func (h *stagedTxnHistory) settle() {
	h.quiet = true
	h.pause(false)
	for range 200 {
		for _, p := range h.producers {
			if p.txn != nil && (!p.noTxn || len(p.queue) > 0) {
				h.stepProducer(p)
				h.decide(p, true)
			}
		}
		h.must(h.RunUntilIdle())
	}
	h.clock.Advance(time.Minute)
	h.must(h.RunUntilIdle())
}

// check verifies all readable records.
func (h *stagedTxnHistory) check() {
	h.t.Helper()
	now := clock.ToMs(h.clock.Now())
	seen := map[string]bool{}
	for _, value := range h.values() {
		r := h.records[value]
		if r == nil || seen[value] {
			h.t.Fatalf("%s: %.9s is a cancellation, or appears twice", h.name, value)
		}
		seen[value] = true
		early := r.dueMs != 0 && (!r.txn.commit || now < max(r.dueMs, r.txn.decidedMs))
		if early || r.isCancelled() {
			h.t.Fatalf("%s: %.9s was delivered at %d: due %d, %+v", h.name, value, now, r.dueMs, r.txn)
		}
	}
	h.checkPlain(seen)
}

// checkAll checks that every committed record is readable, with exactly one record for each message
// ID.
func (h *stagedTxnHistory) checkAll() {
	h.t.Helper()
	got := h.committed()
	ids := map[string]int{}
	for _, p := range h.producers {
		if !p.noTxn && p.txn != nil || len(p.queue) > 0 {
			h.t.Fatalf("%s: producer %d has not come to an end", h.name, p.id)
		}
	}
	for _, r := range h.records {
		delivered := slices.Contains(got, r.value)
		switch {
		case delivered && !r.txn.commit:
			h.t.Fatalf("%s: %.9s is readable, but was aborted", h.name, r.value)
		case r.id != "" && r.txn.commit:
			ids[r.id] += 0
			if delivered {
				ids[r.id]++
			}
		case !delivered && r.txn.commit && !slices.ContainsFunc(r.cancels, isCommitted):
			h.t.Fatalf("%s: %.9s was committed, and is lost", h.name, r.value)
		}
	}
	for id, n := range ids {
		if n != 1 {
			h.t.Fatalf("%s: %d records have the message ID %s", h.name, n, id)
		}
	}
}
