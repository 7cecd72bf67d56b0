package coordinators

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const numPartitions = 3

// crashHarness runs transactional producers on a simulated disk that loses power, and records the
// outcomes that were acknowledged to them.
type crashHarness struct {
	t    *testing.T
	disk *vfs.Crash
	mode log.Mode
	c    *Coordinators
	mu   struct {
		sync.Mutex
		cut   bool
		acked map[string]bool // by record value: true for a commit, false for an abort
	}
	ended chan struct{}
}

func (h *crashHarness) open() {
	h.t.Helper()
	replicas, err := replication.Open(replication.Options{
		DataDir: "/data", NodeID: 1, FS: h.disk, FsyncMode: h.mode, FsyncInterval: time.Millisecond,
	})
	if err != nil {
		h.t.Fatal(err)
	}
	for name, partitions := range map[string]int32{
		OffsetsTopic: 1, TransactionsTopic: 1, "orders": numPartitions,
	} {
		spec := replication.TopicSpec{
			Name: name, Partitions: partitions, ReplicationFactor: -1, Internal: name != "orders",
		}
		if replicas.Image().Topic(name) != nil {
			continue
		}
		if _, err := replicas.CreateTopic(spec, false); err != nil {
			h.t.Fatal(err)
		}
	}
	o := groups.Options{Memory: memory.NewAccount(memory.LimitDefault, zap.NewNop())}
	h.c, err = Open(replicas, o, txn.Options{}, clock.Real(), zap.NewNop())
	if err != nil {
		h.t.Fatal(err)
	}
	<-h.c.Groups.Ready()
	<-h.c.Transactions.Ready()
	if h.mode == log.Periodic {
		h.c.AbortOrphans(h.t.Context())
	}
}

func (h *crashHarness) close() {
	h.t.Helper()
	err := errors.Join(h.c.Close(), h.c.replicas.Close())
	if err != nil {
		h.t.Fatal(err)
	}
}

// recordAck records an acknowledged outcome, unless the power has already been cut.
func (h *crashHarness) recordAck(value string, commit bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.mu.cut {
		h.mu.acked[value] = commit
	}
}

// txnProducer simulates a transactional client.
type txnProducer struct {
	h        *crashHarness
	id       string // transactional ID, which another producer may also use
	name     string
	rng      *rand.Rand
	legacy   bool // uses the protocol without an epoch bump per transaction
	producer txn.Producer
	next     [numPartitions]batch.Sequence
	count    int
}

func (p *txnProducer) setProducer(next txn.Producer) {
	if next != p.producer {
		p.producer, p.next = next, [numPartitions]batch.Sequence{}
	}
}

func (p *txnProducer) init() error {
	response := make(chan txn.Response, 1)
	p.h.c.Transactions.Init(txn.InitRequest{
		TransactionalID: p.id, Timeout: txn.TimeoutMaxDefault, Expected: txn.NoProducer,
	}, func(r txn.Response) { response <- r })
	r := <-response
	if r.Err == nil {
		p.setProducer(r.Producer)
	}
	return r.Err
}

// run writes transactions until it is stopped.
func (p *txnProducer) run(ctx context.Context) {
	for ctx.Err() == nil {
		err := p.init()
		for err == nil && ctx.Err() == nil {
			err = p.transaction(ctx)
		}
	}
}

func (p *txnProducer) transaction(ctx context.Context) error {
	p.count++
	value := fmt.Sprint(p.name, "-", p.count)
	request := txn.PartitionsRequest{TransactionalID: p.id, Producer: p.producer}
	for i := range numPartitions {
		at := txn.TopicPartition{Topic: "orders", Partition: int32(i)}
		request.Partitions = append(request.Partitions, at)
	}
	offsets := p.h.c.Transactions.GroupPartition("g")
	if p.legacy {
		added := make(chan error, 1)
		all := request
		all.Partitions = append(all.Partitions[:numPartitions:numPartitions], offsets)
		p.h.c.Transactions.AddPartitions(all, func(err error) { added <- err })
		if err := <-added; err != nil {
			return err
		}
	}
	var acks []*progress.Ack
	for i := range numPartitions {
		ack, err := p.write(ctx, int32(i), value, request.Partitions[i:i+1])
		if err != nil {
			return err
		}
		acks = append(acks, ack)
	}
	for _, ack := range acks {
		<-ack.Done()
		if _, err := ack.Result(); err != nil {
			return err
		}
	}
	if err := p.commitOffset(ctx, offsets); err != nil {
		return err
	}
	commit := p.rng.IntN(4) > 0
	response := make(chan txn.Response, 1)
	p.h.c.Transactions.End(txn.EndRequest{
		TransactionalID: p.id, Producer: p.producer, Commit: commit, BumpEpoch: !p.legacy,
	}, func(r txn.Response) { response <- r })
	r := <-response
	if r.Err != nil {
		return r.Err
	}
	p.h.recordAck(value, commit)
	p.setProducer(r.Producer)
	select {
	case p.h.ended <- struct{}{}:
	case <-ctx.Done():
	}
	return nil
}

func (p *txnProducer) write(
	ctx context.Context, index int32, value string, at []txn.TopicPartition,
) (*progress.Ack, error) {
	to, err := p.h.c.replicas.Partition(p.h.c.replicas.Image().Topic("orders").ID, index)
	if err != nil {
		return nil, err
	}
	o := partition.AppendOptions{Transactional: true, EpochPerTxn: !p.legacy}
	if p.legacy {
		o.Guard = to.GuardTransaction()
	}
	if !to.InTransaction(p.producer.ID, p.producer.Epoch) {
		if err := p.h.c.Transactions.VerifyOrAdd(ctx, txn.PartitionsRequest{
			TransactionalID: p.id, Producer: p.producer, Partitions: at,
		}, !p.legacy); err != nil {
			return nil, err
		}
	}
	b, err := p.batch(index, value)
	if err != nil {
		return nil, err
	}
	p.next[index] = b.LastSequence() + 1
	return to.Append(ctx, b, o)
}

// batch builds a batch with one immediate record. Three of four batches also have a scheduled
// record.
func (p *txnProducer) batch(index int32, value string) (batch.Batch, error) {
	o := batch.BuilderOptions{
		Attributes: batch.AttrTransactional,
		ProducerID: p.producer.ID, ProducerEpoch: p.producer.Epoch, BaseSequence: p.next[index],
	}
	if p.count%4 == 0 {
		return delayed(o, value, 0)
	}
	return delayed(o, value, 0, 3)
}

// delayed builds a batch with one record for each delay, all with the same value.
func delayed(o batch.BuilderOptions, value string, delaysMs ...int) (batch.Batch, error) {
	o.BaseTimestamp = clock.ToMs(time.Now())
	b := batch.NewBuilder(o)
	for _, ms := range delaysMs {
		f := batch.RecordFields{TimestampMs: o.BaseTimestamp, Value: []byte(value)}
		if ms > 0 {
			f.Headers = []batch.Header{{Key: batch.HeaderScheduleDelay, Value: fmt.Append(nil, ms)}}
		}
		if err := b.Append(f); err != nil {
			return nil, err
		}
	}
	return b.Build(nil)
}

func (p *txnProducer) commitOffset(ctx context.Context, at txn.TopicPartition) error {
	if err := p.h.c.Transactions.VerifyOrAdd(ctx, txn.PartitionsRequest{
		TransactionalID: p.id, Producer: p.producer, Partitions: []txn.TopicPartition{at},
	}, !p.legacy); err != nil {
		return err
	}
	response := make(chan groups.CommitResponse, 1)
	p.h.c.Groups.CommitInTransaction(groups.TxnCommitRequest{
		GroupID: "g", Generation: -1, ProducerID: p.producer.ID, ProducerEpoch: p.producer.Epoch,
		Topics: []groups.CommitTopic{{
			Topic: p.name, Partitions: []groups.CommitPartition{{Offset: int64(p.count)}},
		}},
	}, func(r groups.CommitResponse) { response <- r })
	return (<-response).Err
}

// runUntilCrash runs the producers until the given number of transactions have ended, and then cuts
// the power.
func (h *crashHarness) runUntilCrash(producers []*txnProducer, ends int, keep float64, rng *rand.Rand) {
	h.t.Helper()
	h.open()
	ctx, stop := context.WithCancel(h.t.Context())
	var running sync.WaitGroup
	for _, p := range producers {
		running.Go(func() { p.run(ctx) })
	}
	for range ends {
		<-h.ended
	}
	h.mu.Lock()
	next := h.disk.CrashClone(keep, rng)
	h.mu.cut = true
	h.mu.Unlock()
	stop()
	running.Wait()
	h.close()
	h.disk, h.mu.cut = next, false
}

// TestPowerCutsKeepTransactionsAtomic checks that each transaction ends exactly once despite power
// failures. Its outcome must be the same in every partition and match the acknowledgement.
func TestPowerCutsKeepTransactionsAtomic(t *testing.T) {
	testenv.Slow(t)
	for seed := range seeds.First(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h := &crashHarness{t: t, disk: vfs.NewCrash(seed)}
			producers := h.run(seed)
			defer h.close()
			ends := h.read()
			h.checkEnds(ends)
			h.checkScheduled(producers, ends)
			h.checkOffsets(producers, ends)
		})
	}
}

// TestPowerCutsInPeriodicMode checks that no transaction stays open and that producers make
// progress. Periodic mode does not guarantee atomicity.
func TestPowerCutsInPeriodicMode(t *testing.T) {
	for seed := range seeds.First(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h := &crashHarness{t: t, disk: vfs.NewCrash(seed), mode: log.Periodic}
			h.run(seed)
			defer h.close()
			h.read()
		})
	}
}

// run crashes and restarts the server several times, and leaves it running with no open
// transaction.
func (h *crashHarness) run(seed uint64) (producers []*txnProducer) {
	h.t.Helper()
	rng := rand.New(rand.NewPCG(seed, 7))
	h.ended, h.mu.acked = make(chan struct{}), map[string]bool{}
	for i := range 6 { // the last two share transactional IDs with the first two
		producers = append(producers, &txnProducer{
			h: h, id: fmt.Sprint("x", i%4), name: fmt.Sprint("p", i),
			rng: rand.New(rand.NewPCG(seed, uint64(i))), legacy: i%2 == 0,
		})
	}
	for range 4 {
		h.runUntilCrash(producers, 1+rng.IntN(20), rng.Float64(), rng)
	}
	h.open()
	for _, p := range producers {
		for p.init() != nil { // retry until the previous transaction has ended
		}
	}
	return producers
}

// txnOutcomes maps a record value to the outcome of its transaction in each partition.
type txnOutcomes map[string][numPartitions]string

var allCommitted = [numPartitions]string{
	txn.CompleteCommit.String(), txn.CompleteCommit.String(),
	txn.CompleteCommit.String(),
}

func endOf(commit bool) string {
	if commit {
		return txn.CompleteCommit.String()
	}
	return txn.CompleteAbort.String()
}

// read returns the outcomes of all transactions. It fails the test if a transaction is still open.
func (h *crashHarness) read() txnOutcomes {
	h.t.Helper()
	ends := txnOutcomes{}
	for i := range numPartitions {
		p, err := h.c.replicas.Partition(h.c.replicas.Image().Topic("orders").ID, int32(i))
		if err != nil {
			h.t.Fatal(err)
		}
		// Scheduled deliveries keep advancing the log. Compare with a high watermark that was read first,
		// not with the log end.
		if seen := p.HighWatermark(); p.LastStable() < seen {
			h.t.Errorf("partition %d: last stable offset %d is below the high watermark %d", i, p.LastStable(), seen)
		}
		open := map[batch.ProducerID][]string{}
		err = p.ReadAll(0, func(b batch.Batch) error {
			id := b.ProducerID()
			if b.IsDelivery() {
				return nil // Skip deliveries of scheduled records.
			}
			if !b.IsControl() {
				return replayBatch(b, func(_, value []byte) error {
					open[id] = append(open[id], string(value))
					return nil
				})
			}
			m, _, err := batch.ReadMarker(b)
			for _, value := range open[id] {
				in := ends[value]
				in[i] += endOf(m.Commit)
				ends[value] = in
			}
			delete(open, id)
			return err
		})
		if err != nil {
			h.t.Fatal(err)
		}
	}
	return ends
}

func (h *crashHarness) checkEnds(ends txnOutcomes) {
	h.t.Helper()
	for value, in := range ends {
		for _, end := range in {
			if in != allCommitted && end != "" && end != endOf(false) {
				h.t.Errorf("%s ended with %q", value, in)
				break
			}
		}
	}
	for value, commit := range h.mu.acked {
		if want := endOf(commit); ends[value] != [numPartitions]string{want, want, want} {
			h.t.Errorf("%s was acknowledged as %s, but ended with %q", value, want, ends[value])
		}
	}
}

// checkOffsets checks that each producer's committed offset comes from its last committed
// transaction.
func (h *crashHarness) checkOffsets(producers []*txnProducer, ends txnOutcomes) {
	h.t.Helper()
	for _, p := range producers {
		want := int64(-1)
		for n := range p.count + 1 {
			if ends[fmt.Sprint(p.name, "-", n)] == allCommitted {
				want = int64(n)
			}
		}
		got := h.c.Groups.Fetch(groups.FetchRequest{
			GroupID: "g", RequireStable: true,
			Topics: []groups.FetchTopic{{Topic: p.name, Partitions: []int32{0}}},
		}).Topics[0].Partitions[0]
		if got.Err != nil || got.Offset != want {
			h.t.Errorf("%s has committed %+v, want %d", p.name, got, want)
		}
	}
}

// checkScheduled checks that a scheduled record was delivered once in each partition if its
// transaction committed, and never otherwise.
func (h *crashHarness) checkScheduled(producers []*txnProducer, ends txnOutcomes) {
	h.t.Helper()
	all := map[string]int{}
	for i := range numPartitions {
		for _, value := range h.delivered(int32(i)) {
			all[value]++
		}
	}
	for _, p := range producers {
		for n := range p.count + 1 {
			value, want := fmt.Sprint(p.name, "-", n), 0
			if n%4 != 0 && ends[value] == allCommitted {
				want = numPartitions
			}
			if all[value] != want {
				h.t.Errorf("scheduled record %s was delivered %d times, want %d", value, all[value], want)
			}
		}
	}
}

// delivered waits until a partition has delivered its scheduled records, and returns their values.
func (h *crashHarness) delivered(index int32) (values []string) {
	h.t.Helper()
	p, err := h.c.replicas.Partition(h.c.replicas.Image().Topic("orders").ID, index)
	if err != nil {
		h.t.Fatal(err)
	}
	b, err := delayed(batch.BuilderOptions{}.NoProducer(), "last", 20)
	if err == nil {
		_, err = p.Append(h.t.Context(), b, partition.AppendOptions{})
	}
	if err != nil {
		h.t.Fatal(err)
	}
	watcher := progress.NewWatcher()
	for !slices.Contains(values, "last") {
		values = nil
		p.Watch(watcher, p.HighWatermark())
		err := p.ReadAll(0, func(b batch.Batch) error {
			if !b.IsDelivery() {
				return nil
			}
			return replayBatch(b, func(_, value []byte) error {
				values = append(values, string(value))
				return nil
			})
		})
		if err != nil {
			h.t.Fatal(err)
		}
		if !slices.Contains(values, "last") {
			<-watcher.C()
		}
	}
	return values
}
