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

	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/memory"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const cutPartitions = 3

// cutHistory is a disk that loses power while producers write in transactions, and what they were
// told.
type cutHistory struct {
	t    *testing.T
	disk *vfs.Crash
	mode log.Mode
	c    *Coordinators
	mu   struct {
		sync.Mutex
		cut  bool
		told map[string]bool // whether a transaction was committed, by the value of its records
	}
	ended chan struct{}
}

func (h *cutHistory) open() {
	h.t.Helper()
	replicas, err := replication.Open(replication.Options{
		DataDir: "/data", NodeID: 1, FS: h.disk, FsyncMode: h.mode, FsyncInterval: time.Millisecond,
	})
	if err != nil {
		h.t.Fatal(err)
	}
	for name, partitions := range map[string]int32{
		OffsetsTopic: 1, TransactionsTopic: 1, "orders": cutPartitions,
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
	o := groups.Options{Memory: memory.NewAccount(config.Default().Groups.Memory, zap.NewNop())}
	if h.c, err = Open(replicas, o, clock.Real(), zap.NewNop()); err != nil {
		h.t.Fatal(err)
	}
	<-h.c.Groups.Ready()
	<-h.c.Transactions.Ready()
	if h.mode == log.Periodic {
		h.c.AbortOrphans(h.t.Context())
	}
}

func (h *cutHistory) close() {
	h.t.Helper()
	err := errors.Join(h.c.Close(), h.c.replicas.Close())
	if err != nil {
		h.t.Fatal(err)
	}
}

// tell notes what a producer was told, if that was before the power went.
func (h *cutHistory) tell(value string, commit bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.mu.cut {
		h.mu.told[value] = commit
	}
}

// cutProducer is a client with a transactional id.
type cutProducer struct {
	h        *cutHistory
	id       string // transactional; another may claim it, too
	name     string
	rng      *rand.Rand
	old      bool // it does not know that epochs rise
	producer txn.Producer
	next     [cutPartitions]batch.Sequence
	count    int
}

func (p *cutProducer) become(next txn.Producer) {
	if next != p.producer {
		p.producer, p.next = next, [cutPartitions]batch.Sequence{}
	}
}

func (p *cutProducer) init() error {
	answer := make(chan txn.Response, 1)
	p.h.c.Transactions.Init(txn.InitRequest{
		TransactionalID: p.id, Timeout: txn.TimeoutMaxDefault, Expected: txn.NoProducer,
	}, func(r txn.Response) { answer <- r })
	r := <-answer
	if r.Err == nil {
		p.become(r.Producer)
	}
	return r.Err
}

// run writes transactions until it is stopped.
func (p *cutProducer) run(ctx context.Context) {
	for ctx.Err() == nil {
		err := p.init()
		for err == nil && ctx.Err() == nil {
			err = p.transaction(ctx)
		}
	}
}

func (p *cutProducer) transaction(ctx context.Context) error {
	p.count++
	value := fmt.Sprint(p.name, "-", p.count)
	request := txn.PartitionsRequest{TransactionalID: p.id, Producer: p.producer}
	for i := range cutPartitions {
		at := txn.TopicPartition{Topic: "orders", Partition: int32(i)}
		request.Partitions = append(request.Partitions, at)
	}
	offsets := p.h.c.Transactions.GroupPartition("g")
	if p.old {
		added := make(chan error, 1)
		all := request
		all.Partitions = append(all.Partitions[:cutPartitions:cutPartitions], offsets)
		p.h.c.Transactions.AddPartitions(all, func(err error) { added <- err })
		if err := <-added; err != nil {
			return err
		}
	}
	var acks []*progress.Ack
	for i := range cutPartitions {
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
	answer := make(chan txn.Response, 1)
	p.h.c.Transactions.End(txn.EndRequest{
		TransactionalID: p.id, Producer: p.producer, Commit: commit, BumpEpoch: !p.old,
	}, func(r txn.Response) { answer <- r })
	r := <-answer
	if r.Err != nil {
		return r.Err
	}
	p.h.tell(value, commit)
	p.become(r.Producer)
	select {
	case p.h.ended <- struct{}{}:
	case <-ctx.Done():
	}
	return nil
}

func (p *cutProducer) write(
	ctx context.Context, index int32, value string, at []txn.TopicPartition,
) (*progress.Ack, error) {
	to, err := p.h.c.replicas.Partition(p.h.c.replicas.Image().Topic("orders").ID, index)
	if err != nil {
		return nil, err
	}
	o := partition.AppendOptions{Transactional: true, EpochPerTxn: !p.old}
	if p.old {
		o.Guard = to.GuardTransaction()
	}
	if !to.InTransaction(p.producer.ID, p.producer.Epoch) {
		if err := p.h.c.Transactions.Enter(ctx, txn.PartitionsRequest{
			TransactionalID: p.id, Producer: p.producer, Partitions: at,
		}, !p.old); err != nil {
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

// batch makes a batch of a record for now and, mostly, one for later.
func (p *cutProducer) batch(index int32, value string) (batch.Batch, error) {
	o := batch.BuilderOptions{
		Attributes: batch.AttrTransactional,
		ProducerID: p.producer.ID, ProducerEpoch: p.producer.Epoch, BaseSequence: p.next[index],
	}
	if p.count%4 == 0 {
		return delayed(o, value, 0)
	}
	return delayed(o, value, 0, 3)
}

// delayed makes a batch of records with the same value, each with its delay.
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

func (p *cutProducer) commitOffset(ctx context.Context, at txn.TopicPartition) error {
	if err := p.h.c.Transactions.Enter(ctx, txn.PartitionsRequest{
		TransactionalID: p.id, Producer: p.producer, Partitions: []txn.TopicPartition{at},
	}, !p.old); err != nil {
		return err
	}
	answer := make(chan groups.CommitResponse, 1)
	p.h.c.Groups.CommitInTransaction(groups.TxnCommitRequest{
		GroupID: "g", Generation: -1, ProducerID: p.producer.ID, ProducerEpoch: p.producer.Epoch,
		Topics: []groups.CommitTopic{{
			Topic: p.name, Partitions: []groups.CommitPartition{{Offset: int64(p.count)}},
		}},
	}, func(r groups.CommitResponse) { answer <- r })
	return (<-answer).Err
}

// life lets the producers write until so many transactions have ended, and cuts the power.
func (h *cutHistory) life(producers []*cutProducer, ends int, keep float64, rng *rand.Rand) {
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

// TestPowerCutsKeepTransactionsWhole: wherever the power goes, each transaction ends once, the same
// way in every partition and as its producer was told, and none stays open.
func TestPowerCutsKeepTransactionsWhole(t *testing.T) {
	for seed := range seeds.First(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h := &cutHistory{t: t, disk: vfs.NewCrash(seed)}
			producers := h.run(seed)
			defer h.close()
			ends := h.read()
			h.checkEnds(ends)
			h.checkLater(producers, ends)
			h.checkOffsets(producers, ends)
		})
	}
}

// TestPowerCutsInPeriodicMode: there a transaction may be cut in two, but none stays open either,
// and producers get on.
func TestPowerCutsInPeriodicMode(t *testing.T) {
	for seed := range seeds.First(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h := &cutHistory{t: t, disk: vfs.NewCrash(seed), mode: log.Periodic}
			h.run(seed)
			defer h.close()
			h.read()
		})
	}
}

// run has some lives pass, and leaves the server open with no transaction under way.
func (h *cutHistory) run(seed uint64) (producers []*cutProducer) {
	h.t.Helper()
	rng := rand.New(rand.NewPCG(seed, 7))
	h.ended, h.mu.told = make(chan struct{}), map[string]bool{}
	for i := range 6 { // the last two fight with the first two
		producers = append(producers, &cutProducer{
			h: h, id: fmt.Sprint("x", i%4), name: fmt.Sprint("p", i),
			rng: rand.New(rand.NewPCG(seed, uint64(i))), old: i%2 == 0,
		})
	}
	for range 4 {
		h.life(producers, 1+rng.IntN(20), rng.Float64(), rng)
	}
	h.open()
	for _, p := range producers {
		for p.init() != nil { // while the last transaction is being ended
		}
	}
	return producers
}

// cutEnds says how the transaction of a value ended in each partition.
type cutEnds map[string][cutPartitions]string

var cutWhole = [cutPartitions]string{
	txn.CompleteCommit.String(), txn.CompleteCommit.String(),
	txn.CompleteCommit.String(),
}

func endOf(commit bool) string {
	if commit {
		return txn.CompleteCommit.String()
	}
	return txn.CompleteAbort.String()
}

// read returns how all transactions ended. None may be open.
func (h *cutHistory) read() cutEnds {
	h.t.Helper()
	ends := cutEnds{}
	for i := range cutPartitions {
		p, err := h.c.replicas.Partition(h.c.replicas.Image().Topic("orders").ID, int32(i))
		if err != nil {
			h.t.Fatal(err)
		}
		// What is due is being delivered meanwhile: the log's end may be ahead of both, and they move.
		if seen := p.HighWatermark(); p.LastStable() < seen {
			h.t.Errorf("partition %d is stable to %d of %d", i, p.LastStable(), seen)
		}
		open := map[batch.ProducerID][]string{}
		err = p.ReadAll(0, func(b batch.Batch) error {
			id := b.ProducerID()
			if b.IsMarked() {
				return nil // It was for later.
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

func (h *cutHistory) checkEnds(ends cutEnds) {
	h.t.Helper()
	for value, in := range ends {
		for _, end := range in {
			if in != cutWhole && end != "" && end != endOf(false) {
				h.t.Errorf("%s ended with %q", value, in)
				break
			}
		}
	}
	for value, commit := range h.mu.told {
		if want := endOf(commit); ends[value] != [cutPartitions]string{want, want, want} {
			h.t.Errorf("%s was told %s, it ended with %q", value, want, ends[value])
		}
	}
}

// checkOffsets makes sure that the offsets of the last committed transactions count.
func (h *cutHistory) checkOffsets(producers []*cutProducer, ends cutEnds) {
	h.t.Helper()
	for _, p := range producers {
		want := int64(-1)
		for n := range p.count + 1 {
			if ends[fmt.Sprint(p.name, "-", n)] == cutWhole {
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

// checkLater makes sure that the records for later came once in each partition, if their
// transaction was committed, and else never.
func (h *cutHistory) checkLater(producers []*cutProducer, ends cutEnds) {
	h.t.Helper()
	all := map[string]int{}
	for i := range cutPartitions {
		for _, value := range h.later(int32(i)) {
			all[value]++
		}
	}
	for _, p := range producers {
		for n := range p.count + 1 {
			value, want := fmt.Sprint(p.name, "-", n), 0
			if n%4 != 0 && ends[value] == cutWhole {
				want = cutPartitions
			}
			if all[value] != want {
				h.t.Errorf("%s for later came %d times, want %d", value, all[value], want)
			}
		}
	}
}

// later returns what a partition has delivered, once all that was due has come.
func (h *cutHistory) later(index int32) (values []string) {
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
	came := progress.NewWatcher()
	for !slices.Contains(values, "last") {
		values = nil
		p.Watch(came, p.HighWatermark())
		err := p.ReadAll(0, func(b batch.Batch) error {
			if !b.IsMarked() {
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
			<-came.C()
		}
	}
	return values
}
