package api_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/kafkaproto/apitest"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/validator"
)

func produce(version int16, id [16]byte, raw []byte) *kmsg.ProduceRequest {
	r := kmsg.NewPtrProduceRequest()
	r.Version, r.Acks, r.TimeoutMillis = version, -1, 30_000
	r.Topics = []kmsg.ProduceRequestTopic{{
		Topic: "t", TopicID: id, Partitions: []kmsg.ProduceRequestTopicPartition{{Records: raw}},
	}}
	return r
}

// mutatedBatch returns a valid batch after applying change to it.
func mutatedBatch(t *testing.T, change func(b batch.Batch) []byte) []byte {
	t.Helper()
	return change(batch.Batch(records(t, 2, 10, compression.None)))
}

func TestProduceRefusals(t *testing.T) {
	attribute := func(bit int) []byte {
		return mutatedBatch(t, func(b batch.Batch) []byte {
			b.SetAttributes(1 << bit)
			b.SealCRC()
			return b
		})
	}
	two := func(b batch.Batch) []byte { return append(append([]byte{}, b...), b...) }
	for _, c := range []struct {
		name    string
		version int16
		raw     []byte
		want    *kerr.Error
	}{
		{"nothing", 9, nil, kerr.InvalidRecord},
		{"empty", 9, []byte{}, kerr.InvalidRecord},
		{"a few bytes", 9, []byte("abc"), kerr.InvalidRecord},
		{"two batches", 9, mutatedBatch(t, two), kerr.InvalidRecord},
		{"magic 1", 9, mutatedBatch(t, func(b batch.Batch) []byte { b[16] = 1; return b }), kerr.InvalidRecord},
		{"crc", 9, mutatedBatch(t, func(b batch.Batch) []byte { b[70] ^= 1; return b }), kerr.CorruptMessage},
		{"cut", 9, mutatedBatch(t, func(b batch.Batch) []byte { return b[:len(b)-1] }), kerr.InvalidRecord},
		{"control", 9, attribute(5), kerr.InvalidRecord},
		{"mark", 9, attribute(14), kerr.InvalidRecord},
		{"log append time", 9, attribute(3), kerr.InvalidTimestamp},
		{"transactional without a producer ID", 9, attribute(4), kerr.InvalidRecord},
		{"too large", 9, records(t, 1, 1<<20, compression.None), kerr.MessageTooLarge},
		{"zstd too early", 6, records(t, 9, 100, compression.Zstd), kerr.UnsupportedCompressionType},
		{"zstd", 7, records(t, 9, 100, compression.Zstd), nil},
	} {
		b := newFixture(t)
		b.topic("t", 1)
		p := b.do(produce(c.version, [16]byte{}, c.raw)).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		if got := kerr.ErrorForCode(p.ErrorCode); !errors.Is(got, asError(c.want)) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
		if c.want == nil {
			continue
		}
		if p.BaseOffset != -1 || p.LogAppendTime != -1 || p.LogStartOffset > 0 {
			t.Errorf("%s: an error with offsets: %+v", c.name, p)
		}
		if c.version >= 8 && (p.ErrorMessage == nil || *p.ErrorMessage == "") {
			t.Errorf("%s: no error message", c.name)
		}
	}
}

func asError(e *kerr.Error) error {
	if e == nil {
		return nil
	}
	return e
}

func TestProduceErrorCodes(t *testing.T) {
	type request = kmsg.ProduceRequest
	b := newFixture(t)
	id := b.topic("t", 1)
	if _, err := b.replicas.CreateTopic(replication.TopicSpec{
		Name: "__consumer_offsets", Partitions: 1, Internal: true,
	}, false); err != nil {
		t.Fatal(err)
	}
	raw := records(t, 1, 10, compression.None)
	code := func(version int16, change func(r *request)) int16 {
		t.Helper()
		r := produce(version, id, raw)
		change(r)
		out := b.do(r).(*kmsg.ProduceResponse)
		if out.Topics[0].TopicID != r.Topics[0].TopicID && version >= 13 {
			t.Errorf("v%d: response is for topic %x", version, out.Topics[0].TopicID)
		}
		return out.Topics[0].Partitions[0].ErrorCode
	}
	for _, c := range []struct {
		name    string
		version int16
		change  func(r *request)
		want    *kerr.Error
	}{
		{"topic", 12, func(r *request) { r.Topics[0].Topic = "no" }, kerr.UnknownTopicOrPartition},
		{"topic id", 13, func(r *request) { r.Topics[0].TopicID[3]++ }, kerr.UnknownTopicID},
		{"partition", 13, func(r *request) { r.Topics[0].Partitions[0].Partition = 1 }, kerr.UnknownTopicOrPartition},
		{"negative", 7, func(r *request) { r.Topics[0].Partitions[0].Partition = -1 }, kerr.UnknownTopicOrPartition},
		{"internal", 7, func(r *request) { r.Topics[0].Topic = "__consumer_offsets" }, kerr.InvalidTopicException},
		{"acks 2", 7, func(r *request) { r.Acks = 2 }, kerr.InvalidRequiredAcks},
		{"acks -2", 7, func(r *request) { r.Acks = -2 }, kerr.InvalidRequiredAcks},
	} {
		if got := code(c.version, c.change); got != c.want.Code {
			t.Errorf("%s: code %d, want %v", c.name, got, c.want)
		}
	}
	part := b.replicas.Of("t", 0)
	for _, c := range []struct {
		err  error
		want *kerr.Error
	}{
		{producers.ErrOutOfOrderSequence, kerr.OutOfOrderSequenceNumber},
		{producers.ErrInvalidProducerEpoch, kerr.InvalidProducerEpoch},
		{validator.ErrInvalidTimestamp, kerr.InvalidTimestamp},
		{partition.ErrStorage, kerr.KafkaStorageError},
		{partition.ErrClosed, kerr.NotLeaderForPartition},
		{errors.New("boom"), kerr.UnknownServerError},
	} {
		part.Refuse(fmt.Errorf("wrapped: %w", c.err))
		if got := code(13, func(*kmsg.ProduceRequest) {}); got != c.want.Code {
			t.Errorf("%v: code %d, want %v", c.err, got, c.want)
		}
	}
	part.Refuse(nil)
	part.Offline(errors.New("bad bytes"))
	if got := code(13, func(*kmsg.ProduceRequest) {}); got != kerr.KafkaStorageError.Code {
		t.Errorf("offline: code %d", got)
	}
}

// TestProduceLeaderHint checks that NOT_LEADER_OR_FOLLOWER includes the current leader (version 10
// and later), whether the append fails immediately or after it was accepted.
func TestProduceLeaderHint(t *testing.T) {
	for _, accepted := range []bool{false, true} {
		b := newFixture(t)
		b.replicas.Auto = false
		id := b.topic("t", 1)
		part := b.replicas.Of("t", 0)
		if !accepted {
			part.Refuse(partition.ErrClosed)
		}
		r := produce(13, id, records(t, 1, 10, compression.None))
		response, err := b.start(r)
		if err != nil {
			t.Fatal(err)
		}
		part.Abandon(partition.ErrClosed)
		out := b.finish(r, response).(*kmsg.ProduceResponse)
		p := out.Topics[0].Partitions[0]
		if p.ErrorCode != kerr.NotLeaderForPartition.Code || p.BaseOffset != -1 {
			t.Errorf("accepted %v: response %+v", accepted, p)
		}
		if p.CurrentLeader.LeaderID != apitest.Node || p.CurrentLeader.LeaderEpoch != 3 {
			t.Errorf("accepted %v: leader is %+v", accepted, p.CurrentLeader)
		}
		if len(out.Brokers) != 1 || out.Brokers[0].Host != "broker.test" || out.Brokers[0].Port != 9092 {
			t.Errorf("accepted %v: nodes are %+v", accepted, out.Brokers)
		}
	}
}

// TestProduceRecordErrors checks that a rejected record is reported with its index and a message
// from version 8.
func TestProduceRecordErrors(t *testing.T) {
	b := newFixture(t)
	b.topic("t", 1)
	refusal := &batch.RecordError{Index: 4, Err: &batch.ControlError{
		Header: "chronos-schedule-ts", Reason: "write 13 digits",
	}}
	b.replicas.Of("t", 0).Refuse(fmt.Errorf("partition t-0: %w", refusal))
	for version := int16(3); version <= 12; version++ {
		p := b.do(produce(version, [16]byte{}, records(t, 5, 10, compression.None))).(*kmsg.ProduceResponse).
			Topics[0].Partitions[0]
		if p.ErrorCode != kerr.InvalidRecord.Code {
			t.Errorf("v%d: code %d", version, p.ErrorCode)
		}
		if version < 8 {
			continue
		}
		if len(p.ErrorRecords) != 1 || p.ErrorRecords[0].RelativeOffset != 4 ||
			!strings.Contains(*p.ErrorRecords[0].ErrorMessage, "write 13 digits") {
			t.Errorf("v%d: record errors are %+v", version, p.ErrorRecords)
		}
		if !strings.Contains(*p.ErrorMessage, "record 4") {
			t.Errorf("v%d: message is %q", version, *p.ErrorMessage)
		}
	}
}

// TestProduceOffsets checks that the offsets returned by the partition reach the client.
func TestProduceOffsets(t *testing.T) {
	b := newFixture(t)
	id := b.topic("t", 1)
	part := b.replicas.Of("t", 0)
	for want := int64(0); want < 9; want += 3 {
		p := b.do(produce(13, id, records(t, 3, 10, compression.Lz4))).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		if p.ErrorCode != 0 || p.BaseOffset != want || p.LogAppendTime != -1 || p.LogStartOffset != 0 {
			t.Errorf("want offset %d: %+v", want, p)
		}
	}
	if part.HighWatermark() != 9 {
		t.Errorf("high watermark %d", part.HighWatermark())
	}
}

// TestProduceAcks0 checks that acks=0 gets no response, and that an error closes the connection.
func TestProduceAcks0(t *testing.T) {
	b := newFixture(t)
	id := b.topic("t", 1)
	r := produce(13, id, records(t, 1, 10, compression.None))
	r.Acks = 0
	response, err := b.start(r)
	if err != nil || !response.Silent() {
		t.Fatalf("acks 0: silent %v, %v", response.Silent(), err)
	}
	if hw := b.replicas.Of("t", 0).HighWatermark(); hw != 1 {
		t.Errorf("high watermark %d: the batch was not appended", hw)
	}
	r.Topics[0].Partitions[0].Partition = 5
	if response, err = b.start(r); !errors.Is(err, api.ErrRefused) || !response.Silent() {
		t.Errorf("acks 0 with an error: %v", err)
	}
}

// TestProduceWaitsForTheDisk checks that a response waits until the batch is durable or the timeout
// expires.
func TestProduceWaitsForTheDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		b.replicas.Auto = false
		id := b.topic("t", 1)
		r := produce(13, id, records(t, 1, 10, compression.None))
		first, err := b.start(r)
		if err != nil || first.Ready() {
			t.Fatalf("ready %v, %v", first.Ready(), err)
		}
		done := b.parked(first)
		synctest.Wait()
		requireParked(t, done)
		b.replicas.Of("t", 0).Commit()
		<-done

		second, err := b.start(r)
		if err != nil {
			t.Fatal(err)
		}
		out := b.finish(r, second).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		if out.ErrorCode != kerr.RequestTimedOut.Code || out.BaseOffset != -1 {
			t.Errorf("after the timeout: %+v", out)
		}
	})
}

// TestProduceShape checks that a request is rejected if its decoded form is much larger than its
// frame.
func TestProduceShape(t *testing.T) {
	b := newFixture(t)
	many := kmsg.NewPtrProduceRequest()
	many.Version = 12
	many.Topics = make([]kmsg.ProduceRequestTopic, 1<<20)
	if _, err := b.start(many); !errors.Is(err, api.ErrMalformed) {
		t.Errorf("a million topics in three megabytes: %v", err)
	}
	// The most extreme legitimate requests have minimal batches for very many partitions or topics.
	valid := produce(12, [16]byte{}, records(t, 1, 0, compression.None))
	one := valid.Topics[0].Partitions[0]
	valid.Topics[0].Partitions = slices.Repeat([]kmsg.ProduceRequestTopicPartition{one}, 10_000)
	if _, err := b.start(valid); err != nil {
		t.Errorf("ten thousand partitions: %v", err)
	}
	valid = produce(12, [16]byte{}, records(t, 1, 0, compression.None))
	valid.Topics = slices.Repeat(valid.Topics, 10_000)
	if _, err := b.start(valid); err != nil {
		t.Errorf("ten thousand topics: %v", err)
	}
	claim := []byte{0, 0, 0, 13, 0, 0, 0, 1, 0xff, 0xff, 0, 0, 0xff, 0xff, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff, 0x07}
	if _, err := b.service.Start(t.Context(), b.session, claim); !errors.Is(err, api.ErrMalformed) {
		t.Errorf("declared length of two billion topics: %v", err)
	}
}

func TestRecordErrorsGoWithEveryErrorCode(t *testing.T) {
	b := newFixture(t)
	b.topic("t", 1)
	b.replicas.Of("t", 0).Refuse(&batch.RecordError{Index: 2, Err: validator.ErrInvalidTimestamp})
	p := b.do(produce(8, [16]byte{}, records(t, 5, 10, compression.None))).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
	if p.ErrorCode != kerr.InvalidTimestamp.Code || len(p.ErrorRecords) != 1 || p.ErrorRecords[0].RelativeOffset != 2 {
		t.Errorf("the response is %+v", p)
	}
}
