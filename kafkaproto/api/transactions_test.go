package api_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
)

var producer = txn.Producer{ID: 5, Epoch: 3}

func TestInitProducerIDOfTransactionalID(t *testing.T) {
	for version := int16(0); version <= 5; version++ {
		b := newFixture(t)
		r := populated(t, 22, version, [16]byte{}).(*kmsg.InitProducerIDRequest)
		r.TransactionalID, r.TransactionTimeoutMillis = new("x"), 60_000
		want := txn.InitRequest{TransactionalID: "x", Timeout: time.Minute, Expected: txn.NoProducer}
		want.Principal = "User:ANONYMOUS"
		if version >= 3 {
			r.ProducerID, r.ProducerEpoch = 5, 2
			want.Expected = txn.Producer{ID: 5, Epoch: 2}
		}
		out := b.do(r).(*kmsg.InitProducerIDResponse)
		if out.ErrorCode != 0 || out.ProducerID != 5 || out.ProducerEpoch != 3 || b.txns.Inits()[0] != want {
			t.Errorf("v%d: %+v, coordinator got %+v", version, out, b.txns.Inits())
		}
		b.txns.Fail(txn.ErrProducerFenced)
		code := kerr.ProducerFenced.Code
		if version < 4 {
			code = kerr.InvalidProducerEpoch.Code
		}
		out = b.do(r).(*kmsg.InitProducerIDResponse)
		if out.ErrorCode != code || out.ProducerID != -1 || out.ProducerEpoch != -1 {
			t.Errorf("v%d: refused with %+v", version, out)
		}
	}
}

func TestEndTxn(t *testing.T) {
	for version := int16(0); version <= 5; version++ {
		b := newFixture(t)
		r := populated(t, 26, version, [16]byte{}).(*kmsg.EndTxnRequest)
		out := b.do(r).(*kmsg.EndTxnResponse)
		want := txn.EndRequest{
			TransactionalID: "x", Producer: producer, Commit: true, BumpEpoch: version >= 5,
		}
		if out.ErrorCode != 0 || b.txns.Ends()[0] != want {
			t.Errorf("v%d: %+v, coordinator got %+v", version, out, b.txns.Ends())
		}
		if version >= 5 && (out.ProducerID != 5 || out.ProducerEpoch != 4) {
			t.Errorf("v%d: the producer is %d in epoch %d", version, out.ProducerID, out.ProducerEpoch)
		}
		for _, c := range []struct {
			err  error
			want *kerr.Error
		}{
			{txn.ErrInvalidState, kerr.InvalidTxnState},
			{txn.ErrInvalidProducerIDMapping, kerr.InvalidProducerIDMapping},
			{txn.ErrConcurrentTransactions, kerr.ConcurrentTransactions},
			{groups.ErrCoordinatorLoading, kerr.CoordinatorLoadInProgress},
			{txn.ErrProducerFenced, oldOrNew(version < 2, kerr.InvalidProducerEpoch, kerr.ProducerFenced)},
		} {
			b.txns.Fail(c.err)
			if out := b.do(r).(*kmsg.EndTxnResponse); out.ErrorCode != c.want.Code {
				t.Errorf("v%d: %v has code %d", version, c.err, out.ErrorCode)
			}
		}
	}
}

func oldOrNew(isOld bool, old, current *kerr.Error) *kerr.Error {
	if isOld {
		return old
	}
	return current
}

// codesOf returns the partition error codes of a single-topic response of any version.
func codesOf(out *kmsg.AddPartitionsToTxnResponse) (codes []int16) {
	for _, t := range out.Topics {
		for _, p := range t.Partitions {
			codes = append(codes, p.ErrorCode)
		}
	}
	for _, t := range out.Transactions {
		for _, p := range t.Topics[0].Partitions {
			codes = append(codes, p.ErrorCode)
		}
	}
	return codes
}

func TestAddPartitionsToTxn(t *testing.T) {
	for version := int16(0); version <= 5; version++ {
		b := newFixture(t)
		b.topic("t", 2)
		send := func(change func(partitions []int32)) []int16 {
			t.Helper()
			r := populated(t, 24, version, [16]byte{}).(*kmsg.AddPartitionsToTxnRequest)
			change(r.Topics[0].Partitions)
			change(r.Transactions[0].Topics[0].Partitions)
			return codesOf(b.do(r).(*kmsg.AddPartitionsToTxnResponse))
		}
		fine := func([]int32) {}
		want := txn.PartitionsRequest{
			TransactionalID: "x", Producer: producer,
			Partitions: []txn.TopicPartition{{Topic: "t"}, {Topic: "t", Partition: 1}},
		}
		codes := send(fine)
		if got := b.txns.Adds()[0]; !slices.Equal(codes, []int16{0, 0}) || got.Producer != want.Producer ||
			got.TransactionalID != "x" || !slices.Equal(got.Partitions, want.Partitions) {
			t.Errorf("v%d: %v, coordinator got %+v", version, codes, got)
		}
		codes = send(func(partitions []int32) { partitions[1] = 2 })
		if !slices.Equal(codes, []int16{kerr.OperationNotAttempted.Code, kerr.UnknownTopicOrPartition.Code}) {
			t.Errorf("v%d: with an unknown partition %v", version, codes)
		}
		b.txns.Fail(txn.ErrProducerFenced)
		fenced := oldOrNew(version < 2, kerr.InvalidProducerEpoch, kerr.ProducerFenced).Code
		if codes = send(fine); !slices.Equal(codes, []int16{fenced, fenced}) {
			t.Errorf("v%d: fenced with %v", version, codes)
		}
	}
}

func TestVerifyPartitions(t *testing.T) {
	for version := int16(4); version <= 5; version++ {
		b := newFixture(t)
		b.topic("t", 2)
		r := populated(t, 24, version, [16]byte{}).(*kmsg.AddPartitionsToTxnRequest)
		r.Transactions = append(r.Transactions, r.Transactions[0])
		r.Transactions[0].VerifyOnly = true
		codes := codesOf(b.do(r).(*kmsg.AddPartitionsToTxnResponse))
		missing := oldOrNew(version < 5, kerr.InvalidTxnState, kerr.TransactionAbortable).Code
		if !slices.Equal(codes, []int16{0, missing, 0, 0}) || len(b.txns.Adds()) != 1 {
			t.Errorf("v%d: %v, added %v", version, codes, b.txns.Adds())
		}
	}
}

func TestAddOffsetsToTxn(t *testing.T) {
	b := newFixture(t)
	out := b.do(populated(t, 25, 4, [16]byte{})).(*kmsg.AddOffsetsToTxnResponse)
	got := b.txns.Adds()[0]
	if out.ErrorCode != 0 || got.Producer != producer ||
		!slices.Equal(got.Partitions, []txn.TopicPartition{b.txns.GroupPartition("g")}) {
		t.Errorf("%+v, coordinator got %+v", out, got)
	}
}

func TestListTransactions(t *testing.T) {
	b := newFixture(t)
	r := populated(t, 66, 2, [16]byte{}).(*kmsg.ListTransactionsRequest)
	r.StateFilters, r.ProducerIDFilters = []string{"Ongoing", "what"}, []int64{5}
	r.DurationFilterMillis, r.TransactionalIDPattern = 1500, new("x|yy")
	out := b.do(r).(*kmsg.ListTransactionsResponse)
	if out.ErrorCode != 0 || !slices.Equal(out.UnknownStateFilters, []string{"what"}) ||
		len(out.TransactionStates) != 1 || out.TransactionStates[0].TransactionalID != "x" ||
		out.TransactionStates[0].ProducerID != 5 || out.TransactionStates[0].TransactionState != "Ongoing" {
		t.Errorf("%+v", out)
	}
	f := b.txns.Filters()[0]
	if f.RunningFor != 1500*time.Millisecond || !slices.Equal(f.ProducerIDs, r.ProducerIDFilters) ||
		!f.ID.MatchString("yy") || f.ID.MatchString("yyy") {
		t.Errorf("coordinator got %+v", f)
	}
	r.TransactionalIDPattern = new("(")
	if out := b.do(r).(*kmsg.ListTransactionsResponse); out.ErrorCode != kerr.InvalidRegularExpression.Code {
		t.Errorf("a broken pattern: %+v", out)
	}
}

func TestDescribeTransactions(t *testing.T) {
	b := newFixture(t)
	r := populated(t, 65, 0, [16]byte{}).(*kmsg.DescribeTransactionsRequest)
	r.TransactionalIDs = append(r.TransactionalIDs, "y")
	out := b.do(r).(*kmsg.DescribeTransactionsResponse).TransactionStates
	x, y := out[0], out[1]
	if x.TransactionalID != "x" || x.State != "Ongoing" || x.TimeoutMillis != 60_000 ||
		x.StartTimestamp != 1000 || x.ProducerID != 5 || x.ProducerEpoch != 3 || len(x.Topics) != 2 ||
		x.Topics[1].Topic != "t" || !slices.Equal(x.Topics[1].Partitions, []int32{0, 1}) {
		t.Errorf("described %+v", x)
	}
	if y.TransactionalID != "y" || y.ErrorCode != kerr.TransactionalIDNotFound.Code {
		t.Errorf("described %+v", y)
	}
}

// transactional builds a transactional batch with one record from producer p.
func transactional(t *testing.T, p txn.Producer) []byte {
	t.Helper()
	b := batch.NewBuilder(batch.BuilderOptions{
		Attributes: 1 << 4, ProducerID: p.ID, ProducerEpoch: p.Epoch, BaseTimestamp: 1000,
	})
	if err := b.Append(batch.RecordFields{TimestampMs: 1000, Value: []byte("v")}); err != nil {
		t.Fatal(err)
	}
	raw, err := b.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// produceTxn writes the batches to the partitions of "t" in one request, and returns the codes.
func (b *fixture) produceTxn(version int16, id [16]byte, batches ...[]byte) (codes []int16) {
	b.t.Helper()
	r := produce(version, id, batches[0])
	r.TransactionID = new("x")
	for i, raw := range batches[1:] {
		r.Topics[0].Partitions = append(r.Topics[0].Partitions,
			kmsg.ProduceRequestTopicPartition{Partition: int32(i + 1), Records: raw})
	}
	for _, p := range b.do(r).(*kmsg.ProduceResponse).Topics[0].Partitions {
		codes = append(codes, p.ErrorCode)
	}
	return codes
}

// TestProduceInTransaction checks that one coordinator call covers all partitions of a request, and
// omits the partitions on which the transaction is already open.
func TestProduceInTransaction(t *testing.T) {
	for version := int16(3); version <= 13; version++ {
		b := newFixture(t)
		id := b.topic("t", 3)
		raw := transactional(t, producer)
		if codes := b.produceTxn(version, id, raw); !slices.Equal(codes, []int16{0}) {
			t.Errorf("v%d: %v", version, codes)
		}
		want := []int16{0, 0, 0}
		if version < 12 { // Partitions 1 and 2 were not added.
			code := oldOrNew(version < 11, kerr.InvalidTxnState, kerr.TransactionAbortable).Code
			want = []int16{code, code, code}
		}
		if codes := b.produceTxn(version, id, raw, raw, raw); !slices.Equal(codes, want) {
			t.Errorf("v%d: %v, want %v", version, codes, want)
		}
		requested := b.txns.Entered()
		if len(requested) != 2 || requested[1].TransactionalID != "x" || requested[1].Producer != producer ||
			!slices.Equal(requested[1].Partitions, []txn.TopicPartition{
				{Topic: "t", Partition: 1}, {Topic: "t", Partition: 2},
			}) {
			t.Errorf("v%d: coordinator got %+v", version, requested)
		}
	}
}

func TestProduceOutsideOfTransaction(t *testing.T) {
	b := newFixture(t)
	id := b.topic("t", 2)
	raw := transactional(t, producer)
	if codes := b.produceTxn(12, id, records(t, 1, 1, compression.None)); codes[0] != 0 || len(b.txns.Entered()) != 0 {
		t.Errorf("non-transactional batch with a transactional ID: %v, coordinator got %v", codes, b.txns.Entered())
	}
	other := transactional(t, txn.Producer{ID: 6, Epoch: 3})
	if codes := b.produceTxn(12, id, raw, other); codes[0] != kerr.InvalidRecord.Code || len(b.txns.Entered()) != 0 {
		t.Errorf("two producers: %v, coordinator got %v", codes, b.txns.Entered())
	}
	for _, c := range []struct {
		err      error
		old, now *kerr.Error
	}{
		{txn.ErrProducerFenced, kerr.InvalidProducerEpoch, kerr.InvalidProducerEpoch},
		{txn.ErrConcurrentTransactions, kerr.NotEnoughReplicas, kerr.ConcurrentTransactions},
		{groups.ErrCoordinatorLoading, kerr.NotEnoughReplicas, kerr.NotEnoughReplicas},
		{groups.ErrCoordinatorNotAvailable, kerr.NotEnoughReplicas, kerr.NotEnoughReplicas},
		{txn.ErrInvalidProducerIDMapping, kerr.InvalidProducerIDMapping, kerr.InvalidProducerIDMapping},
		{errors.New("boom"), kerr.UnknownServerError, kerr.UnknownServerError},
	} {
		b.txns.Fail(c.err)
		if codes := b.produceTxn(11, id, raw); codes[0] != c.old.Code {
			t.Errorf("v11: %v has code %d", c.err, codes[0])
		}
		if codes := b.produceTxn(12, id, raw); codes[0] != c.now.Code {
			t.Errorf("v12: %v has code %d", c.err, codes[0])
		}
	}
	b.txns.Fail(nil)
	b.replicas.Of("t", 0).Refuse(producers.ErrInvalidTxnState)
	if codes := b.produceTxn(11, id, raw); codes[0] != kerr.InvalidTxnState.Code {
		t.Errorf("after the marker: code %d", codes[0])
	}
}

// leadsLater is a broker that becomes leader of partition 1 after the first lookup of that
// partition.
type leadsLater struct {
	api.Replicas
	lookedUp bool
}

func (l *leadsLater) Partition(id metadata.TopicID, index int32) (api.Partition, error) {
	if index == 1 && !l.lookedUp {
		l.lookedUp = true
		return nil, partition.ErrNotLeader
	}
	return l.Replicas.Partition(id, index)
}

func TestPartitionOutsideTransactionRefusesBatch(t *testing.T) {
	b := newFixture(t, func(o *api.Options) { o.Replicas = &leadsLater{Replicas: o.Replicas} })
	id, raw := b.topic("t", 2), transactional(t, producer)
	if codes := b.produceTxn(12, id, raw, raw); !slices.Equal(codes, []int16{0, kerr.NotLeaderForPartition.Code}) {
		t.Errorf("codes %v; coordinator got %+v", codes, b.txns.Entered())
	}
}
