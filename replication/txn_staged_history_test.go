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
	heldSeeds = flag.Uint64("held.seeds", 40, "how many of these histories to run")
)

// stagedTxnHistory has producers schedule records in transactions while the power fails at any write.
// They send again what was not answered, and so does their coordinator; so it is known exactly what
// must come of it.
type stagedTxnHistory struct {
	*node       // that leads
	trio  *trio // nil: the node is single
	name  string
	rng   *rand.Rand
	disk  *vfs.Faulty // over node.fs
	fail  struct {    // the schedule index has goroutines of its own, which may meet the fault
		sync.Mutex
		armed bool
		crash *vfs.Crash // taken during an operation
	}
	mode      log.Mode
	producers []*heldProducer
	records   map[string]*heldRecord // by value
	quiet     bool                   // nobody writes anything new
	paused    bool
	shown     map[string]bool // at the pause: scheduled records that were delivered by then
	parted    int             // batches without a transaction that had both plain and scheduled records
}

type heldProducer struct {
	id      batch.ProducerID
	alone   bool // it has no transactions: each batch is one
	bumps   bool // it gets a new epoch with each transaction
	epoch   batch.ProducerEpoch
	seq     batch.Sequence
	queue   []*heldBatch // not answered, oldest first
	txn     *heldFate
	ending  bool // decided, and not answered
	marker  producers.TxnMarker
	markAck *progress.Ack
}

type heldFate struct {
	commit, ended bool
	decidedMs     clock.UnixMs // when the coordinator began to end it
	answeredMs    clock.UnixMs // when it had; 0: it has not
}

type heldBatch struct {
	raw     batch.Batch
	ack     *progress.Ack
	txn     *heldFate
	records []*heldRecord
}

type heldRecord struct {
	value   string
	dueMs   clock.UnixMs // 0: it is not scheduled
	id      string       // message id
	txn     *heldFate
	cancels []*heldFate // who cancels it

	producer *heldProducer
	number   int  // of all records
	named    bool // it can be cancelled
	sentMs   clock.UnixMs
	answered bool // outside of a transaction
}

// isCancelled says whether the record was cancelled for sure before it was due.
func (r *heldRecord) isCancelled() bool {
	return slices.ContainsFunc(r.cancels, func(f *heldFate) bool {
		return f.commit && f.answeredMs != 0 && f.answeredMs < r.dueMs
	})
}

// TestTxnStagedHistories: what is committed comes once, and scheduled records not before their time nor
// before the commit; what is aborted never comes, nor does it cancel anything.
func TestTxnStagedHistories(t *testing.T) { runStagedTxnHistories(t, false) }

// TestTxnStagedHistoriesOfAGroup: the same holds while the leader changes, in the place of a start.
func TestTxnStagedHistoriesOfAGroup(t *testing.T) { runStagedTxnHistories(t, true) }

func runStagedTxnHistories(t *testing.T, isReplicated bool) {
	t.Helper()
	parted := 0
	first, last := uint64(1), *heldSeeds
	if *heldSeed != 0 {
		first, last = *heldSeed, *heldSeed
	}
	for seed := first; seed <= last; seed++ {
		h := startStagedTxnHistory(t, seed, isReplicated)
		for range 150 {
			h.step()
			h.check()
		}
		h.settle()
		h.check()
		h.checkAll()
		parted += h.parted
		dir := h.folder()
		h.must(h.Manager.Close())
		_, err := inspect.VerifyPartition(dir, inspect.PartitionVerifyOptions{
			FS: h.fs, OnFinding: func(f log.Finding) {
				if f.Grade != log.GradeRemark {
					t.Fatalf("%s: found %v", h.name, f)
				}
			},
		})
		h.must(err)
		if isReplicated {
			h.trio.close()
		}
	}
	if *heldSeed == 0 && uint64(parted) < *heldSeeds {
		t.Fatalf("only %d batches without a transaction had records of both kinds", parted)
	}
}

func startStagedTxnHistory(t *testing.T, seed uint64, isReplicated bool) *stagedTxnHistory {
	t.Helper()
	h := &stagedTxnHistory{
		name: fmt.Sprintf("-held.seed=%d", seed), rng: rand.New(rand.NewPCG(seed, 9)),
		records: map[string]*heldRecord{},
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
		h.startAlone(t, seed, spec)
	}
	for i := range 6 {
		h.producers = append(h.producers, &heldProducer{
			id: batch.ProducerID(i + 1), bumps: i%2 == 0, alone: i >= 4,
		})
	}
	return h
}

func (h *stagedTxnHistory) startAlone(t *testing.T, seed uint64, spec TopicSpec) {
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

// step does one thing, and has the power fail during some.
func (h *stagedTxnHistory) step() {
	what := h.rng.IntN(16)
	if what < 2 && !h.answered() {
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
		h.goOn(p)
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

// powerFailed starts from what the disk has, perhaps without what can be made anew from the logs.
func (h *stagedTxnHistory) powerFailed(crash *vfs.Crash) {
	dir := h.folder()
	err := h.Manager.Close() // of the dead process: its files are those of the old file system
	if h.mode == log.Periodic {
		h.must(err) // A power cut would take what was answered.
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

// sendAgain has all that was not answered sent again.
func (h *stagedTxnHistory) sendAgain() {
	h.pause(h.paused) // The power may have taken the order.
	for _, p := range h.producers {
		p.markAck = nil
		for _, b := range p.queue {
			b.ack = nil
		}
	}
}

// answered waits until nothing is under way, and reports whether that was possible. What is cleaned
// out of a log is known to the producer snapshot only, which may be lost.
func (h *stagedTxnHistory) answered() bool {
	h.quiet = true
	defer func() { h.quiet = false }()
	left := 0
	for range 8 {
		left = 0
		for _, p := range h.producers {
			if len(p.queue) > 0 {
				h.goOn(p)
			}
			left += len(p.queue)
		}
		h.must(h.RunUntilIdle())
	}
	return left == 0
}

// goOn has a producer, or its coordinator, do what comes next.
func (h *stagedTxnHistory) goOn(p *heldProducer) {
	for len(p.queue) > 0 && p.queue[0].ack != nil && p.queue[0].ack.IsDone() {
		_, err := p.queue[0].ack.Result()
		h.must(err)
		if p.alone {
			p.queue[0].txn.answeredMs = clock.ToMs(h.clock.Now())
			for _, r := range p.queue[0].records {
				r.answered = true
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
func (h *stagedTxnHistory) write(p *heldProducer) {
	now := clock.ToMs(h.clock.Now())
	o := batch.BuilderOptions{
		Codec: compression.Codec(h.rng.IntN(5)), Attributes: batch.AttrTransactional, BaseTimestamp: now,
		ProducerID: p.id, ProducerEpoch: p.epoch, BaseSequence: p.seq,
	}
	switch {
	case p.alone:
		o.Attributes = 0
		p.txn = &heldFate{commit: true, ended: true, decidedMs: now}
	case p.txn == nil:
		p.txn = &heldFate{}
	}
	builder := batch.NewBuilder(o)
	scheduled := [3]int{0, 50, 100}[h.rng.IntN(3)] // percent
	var records []*heldRecord
	plain := 0
	for range 1 + h.rng.IntN(4) {
		f := h.record(p, now, scheduled)
		h.must(builder.Append(f))
		if r := h.records[string(f.Value)]; r != nil { // it cancels nothing
			records = append(records, r)
			if r.dueMs == 0 {
				plain++
			}
		}
	}
	if p.alone && plain > 0 && plain < len(records) {
		h.parted++
	}
	raw, err := builder.Build(nil)
	h.must(err)
	p.seq = raw.LastSequence() + 1
	b := &heldBatch{raw: raw, txn: p.txn, records: records}
	p.queue = append(p.queue, b)
	h.offer(p, b)
}

// record makes one that is scheduled with the given probability, in percent. Some cancel another.
func (h *stagedTxnHistory) record(
	p *heldProducer, now clock.UnixMs, scheduled int,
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
	r := &heldRecord{value: value, txn: p.txn, producer: p, number: len(h.records), sentMs: now}
	h.records[value] = r
	if isScheduled {
		r.dueMs = now + clock.UnixMs(h.rng.IntN(8000)-1000)
		add(batch.HeaderScheduleTs, strconv.FormatInt(int64(r.dueMs), 10))
		if r.named = h.rng.IntN(3) > 0; r.named {
			add(batch.HeaderScheduleID, value[:strings.IndexByte(value+".", '.')])
		}
	}
	if h.rng.IntN(6) == 0 {
		r.id = fmt.Sprint("id", h.rng.IntN(12))
		add(batch.HeaderMessageID, r.id)
	}
	return f
}

// cancellable returns a record that waits for its time, if there is one.
func (h *stagedTxnHistory) cancellable(now clock.UnixMs) *heldRecord {
	var all []*heldRecord
	for _, r := range h.records {
		if r.txn.commit && r.txn.answeredMs != 0 && r.dueMs > now && r.id == "" && r.named {
			all = append(all, r)
		}
	}
	if len(all) == 0 {
		return nil
	}
	slices.SortFunc(all, func(a, b *heldRecord) int { return strings.Compare(a.value, b.value) })
	return all[h.rng.IntN(len(all))]
}

// offer sends a batch, perhaps again.
func (h *stagedTxnHistory) offer(p *heldProducer, b *heldBatch) {
	ack, err := h.tryInTxn(b.raw)
	switch {
	case err == nil:
		b.ack = ack
	case errors.Is(err, errGate):
	case errors.Is(err, partition.ErrMessageIDClaimed):
		if !p.alone && b == p.queue[0] { // Those before it are answered. The other may wait for this producer.
			p.seq, p.queue = b.raw.BaseSequence(), nil
			h.begin(p, false)
		}
	default:
		h.t.Fatalf("%s: producer %d: %v", h.name, p.id, err)
	}
}

// decide ends a transaction whose batches are all answered.
func (h *stagedTxnHistory) decide(p *heldProducer, commit bool) {
	if p.txn != nil && !p.alone && !p.ending && len(p.queue) == 0 {
		h.begin(p, commit)
	}
}

func (h *stagedTxnHistory) begin(p *heldProducer, commit bool) {
	p.ending = true
	p.txn.commit, p.txn.ended = commit, true
	p.txn.decidedMs = clock.ToMs(h.clock.Now())
	p.marker = producers.TxnMarker{ProducerID: p.id, ProducerEpoch: p.epoch, Commit: commit}
	if p.bumps {
		p.marker.ProducerEpoch++
	}
}

// end writes the marker, again and again until it is answered.
func (h *stagedTxnHistory) end(p *heldProducer) {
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
	p.txn.answeredMs = clock.ToMs(h.clock.Now())
	p.txn, p.ending, p.markAck = nil, false, nil
}

func isCommitted(f *heldFate) bool { return f.commit }

// settle ends everything, and waits until all is due.
func (h *stagedTxnHistory) settle() {
	h.quiet = true
	h.pause(false)
	for range 200 {
		for _, p := range h.producers {
			if p.txn != nil && (!p.alone || len(p.queue) > 0) {
				h.goOn(p)
				h.decide(p, true)
			}
		}
		h.must(h.RunUntilIdle())
	}
	h.clock.Advance(time.Minute)
	h.must(h.RunUntilIdle())
}

// check looks at all that can be read.
func (h *stagedTxnHistory) check() {
	h.t.Helper()
	now := clock.ToMs(h.clock.Now())
	seen := map[string]bool{}
	for _, value := range h.values() {
		r := h.records[value]
		if r == nil || seen[value] {
			h.t.Fatalf("%s: %.9s is a cancel, or came twice", h.name, value)
		}
		seen[value] = true
		early := r.dueMs != 0 && (!r.txn.commit || now < max(r.dueMs, r.txn.decidedMs))
		if early || r.isCancelled() {
			h.t.Fatalf("%s: %.9s came at %d: due %d, %+v", h.name, value, now, r.dueMs, r.txn)
		}
	}
	h.checkPlain(seen)
}

// checkAll makes sure that all came that was committed, and of those with one message id one.
func (h *stagedTxnHistory) checkAll() {
	h.t.Helper()
	got := h.committed()
	ids := map[string]int{}
	for _, p := range h.producers {
		if !p.alone && p.txn != nil || len(p.queue) > 0 {
			h.t.Fatalf("%s: producer %d has not come to an end", h.name, p.id)
		}
	}
	for _, r := range h.records {
		came := slices.Contains(got, r.value)
		switch {
		case came && !r.txn.commit:
			h.t.Fatalf("%s: %.9s came, and was aborted", h.name, r.value)
		case r.id != "" && r.txn.commit:
			ids[r.id] += 0
			if came {
				ids[r.id]++
			}
		case !came && r.txn.commit && !slices.ContainsFunc(r.cancels, isCommitted):
			h.t.Fatalf("%s: %.9s was committed, and is lost", h.name, r.value)
		}
	}
	for id, n := range ids {
		if n != 1 {
			h.t.Fatalf("%s: %d records with message id %s came", h.name, n, id)
		}
	}
}
