package integration

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const txnPartitions = 3

// txnWriter writes transactions with one record per partition, aborts some, and records the
// acknowledged outcomes.
type txnWriter struct {
	id       string
	addr     string
	topic    string
	delay    string            // if set, the delay of a second record per partition
	outcomes map[string]string // "commit" or "abort" by record value; absent if unknown
	ended    chan<- struct{}   // receives a value for each acknowledged outcome
	client   *kgo.Client
}

// run writes until stopped is done, and then completes one more transaction so that none stays
// open.
func (w *txnWriter) run(ctx, stopped context.Context) {
	for n := 0; ctx.Err() == nil; n++ {
		isLast := stopped.Err() != nil
		err := w.write(ctx, fmt.Sprint(w.id, "-", n), n%4 != 3)
		if err == nil && isLast {
			return
		}
		if err != nil { // The next client fences this one.
			w.client.Close()
			w.client = nil
		}
	}
}

func (w *txnWriter) write(ctx context.Context, value string, commit bool) (err error) {
	if w.client == nil {
		w.client, err = kgo.NewClient(kgo.SeedBrokers(w.addr), kgo.TransactionalID(w.id),
			kgo.DefaultProduceTopic(w.topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		if err != nil {
			return err
		}
	}
	if err := w.client.BeginTransaction(); err != nil {
		return err
	}
	records := make([]*kgo.Record, txnPartitions)
	for i := range records {
		records[i] = &kgo.Record{Partition: int32(i), Value: []byte(value)}
		if w.delay != "" {
			later := &kgo.Record{Partition: int32(i), Value: []byte(value)}
			later.Headers = []kgo.RecordHeader{{Key: headerDelay, Value: []byte(w.delay)}}
			records = append(records, later)
		}
	}
	if err := w.client.ProduceSync(ctx, records...).FirstErr(); err != nil {
		return err
	}
	if err := w.client.EndTransaction(ctx, kgo.TransactionEndTry(commit)); err != nil {
		return err
	}
	w.outcomes[value] = txnEnd(commit)
	select {
	case w.ended <- struct{}{}:
	case <-ctx.Done():
	}
	return nil
}

func txnEnd(commit bool) string {
	if commit {
		return "commit"
	}
	return "abort"
}

// txnEnds reads a topic with its markers and returns the outcome of each transaction in each
// partition, by record value.
func txnEnds(t *testing.T, addr, topic string) map[string][txnPartitions]string {
	t.Helper()
	admin, total := kadm.NewClient(newClient(t, addr)), 0
	for stable := -1; stable != total; { // The last markers may not be written yet.
		total, stable = 0, 0
		ends, err := admin.ListEndOffsets(testContext(t), topic)
		lasts, err2 := admin.ListCommittedOffsets(testContext(t), topic)
		if err := errors.Join(err, err2, ends.Error(), lasts.Error()); err != nil {
			t.Fatalf("list end offsets: %v", err)
		}
		ends.Each(func(o kadm.ListedOffset) { total += int(o.Offset) })
		lasts.Each(func(o kadm.ListedOffset) { stable += int(o.Offset) })
	}
	type place struct {
		partition int32
		producer  int64
	}
	open, all := map[place][]string{}, map[string][txnPartitions]string{}
	cl := newClient(t, addr, kgo.ConsumeTopics(topic), kgo.KeepControlRecords())
	for _, r := range poll(testContext(t), t, cl, total) {
		at := place{r.Partition, r.ProducerID}
		if !r.Attrs.IsControl() {
			open[at] = append(open[at], string(r.Value))
			continue
		}
		for _, value := range open[at] {
			in := all[value]
			in[r.Partition] += txnEnd(binary.BigEndian.Uint16(r.Key[2:]) == 1)
			all[value] = in
		}
		delete(open, at)
	}
	for at, values := range open {
		t.Errorf("partition %d: %v of producer %d are open", at.partition, values, at.producer)
	}
	return all
}

// checkCommitted checks that a read_committed consumer sees each record of the committed
// transactions once, and no other record.
func checkCommitted(t *testing.T, addr, topic string, ends map[string][txnPartitions]string) {
	t.Helper()
	missing := 0
	for _, in := range ends {
		if in[0] == txnEnd(true) {
			missing += txnPartitions
		}
	}
	cl := newClient(t, addr, kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	seen := map[string]bool{}
	for _, r := range poll(testContext(t), t, cl, missing) {
		name := fmt.Sprint(string(r.Value), " in ", r.Partition)
		if seen[name] || ends[string(r.Value)][r.Partition] != txnEnd(true) {
			t.Errorf("%s is read as committed; seen before: %v, it ended with %q",
				name, seen[name], ends[string(r.Value)])
		}
		seen[name] = true
	}
}

// TestKillKeepsTransactionsAtomic kills the server under transactional producers. Each transaction
// must end once, with the same outcome in every partition as in the response to its producer. A
// read_committed consumer must see only the committed transactions.
func TestKillKeepsTransactionsAtomic(t *testing.T) {
	harness.Parallel(t)
	s, topic, all := killWriters(t, "")
	ends := txnEnds(t, s.Addr(), topic)
	for _, w := range all {
		for value, outcome := range w.outcomes {
			if want := [txnPartitions]string{outcome, outcome, outcome}; ends[value] != want {
				t.Errorf("%s was acknowledged as %s, but ended with %q", value, outcome, ends[value])
			}
		}
	}
	checkCommitted(t, s.Addr(), topic, ends)
	for value, in := range ends {
		for _, end := range in {
			if end != "" && end != "abort" && (end != "commit" || in != [txnPartitions]string{end, end, end}) {
				t.Errorf("%s ended with %q", value, in)
			}
		}
	}
}

// TestKillKeepsTransactionalSchedules kills the server under transactions that have a plain and a
// scheduled record in each partition. A scheduled record must be delivered once if its transaction
// committed, and never otherwise.
func TestKillKeepsTransactionalSchedules(t *testing.T) {
	harness.Parallel(t)
	s, topic, all := killWriters(t, "20ms")
	cl := newClient(t, s.Addr(), kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for i := range txnPartitions { // These sentinels are due after all other records.
		produceSync(t, cl, &kgo.Record{
			Partition: int32(i), Value: []byte("last"),
			Headers: []kgo.RecordHeader{{Key: headerDelay, Value: []byte("100ms")}},
		})
	}
	came := map[string][2][txnPartitions]int{} // counts of plain and of scheduled records, by value
	for last := 0; last < txnPartitions; {
		r := poll(testContext(t), t, cl, 1)[0]
		if string(r.Value) == "last" {
			last++
			continue
		}
		in, when := came[string(r.Value)], 0
		if len(r.Headers) > 0 {
			when = 1
		}
		in[when][r.Partition]++
		came[string(r.Value)] = in
	}
	once := [txnPartitions]int{1, 1, 1}
	for value, in := range came {
		if in != [2][txnPartitions]int{once, once} {
			t.Errorf("%s came %v times", value, in)
		}
	}
	for _, w := range all {
		for value, outcome := range w.outcomes {
			if _, ok := came[value]; ok != (outcome == txnEnd(true)) {
				t.Errorf("%s was acknowledged as %s; consumed: %v", value, outcome, ok)
			}
		}
	}
}

// killWriters kills the server repeatedly under transactional producers. No transaction is open
// when it returns.
func killWriters(t *testing.T, delay string) (*harness.Server, string, []*txnWriter) {
	t.Helper()
	const writers, kills, between = 4, 3, 40
	s := harness.Start(t, harness.Options{})
	topic := createTopic(t, s.Addr(), txnPartitions)
	ctx := testContext(t)
	stopped, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan struct{}, 1<<16) // large enough that the writers never block
	var running sync.WaitGroup
	all := make([]*txnWriter, writers)
	for i := range all {
		all[i] = &txnWriter{
			id: fmt.Sprint(topic, i), addr: s.Addr(), topic: topic, delay: delay,
			outcomes: map[string]string{}, ended: ended,
		}
		running.Go(func() { all[i].run(ctx, stopped) })
	}
	for range kills {
		for range between {
			select {
			case <-ended:
			case <-ctx.Done():
				t.Fatal("the producers make no progress")
			}
		}
		s.Restart()
	}
	stop()
	running.Wait()
	for _, w := range all {
		w.client.Close()
	}
	return s, topic, all
}
