package relays

import (
	"fmt"
	"net/http/httptest"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/relay"
)

const delay = "chronos-schedule-delay"

func TestRecordsStayAsTheyAre(t *testing.T) {
	from, to := pair(t, 1, 0)
	var sent []*kgo.Record
	for i, codec := range []kgo.CompressionCodec{
		kgo.NoCompression(), kgo.GzipCompression(), kgo.SnappyCompression(), kgo.Lz4Compression(), kgo.ZstdCompression(),
	} {
		records := []*kgo.Record{
			{},
			{Key: []byte{}, Value: []byte{}},
			{Key: []byte{0, 255}, Timestamp: time.Now().Add(-time.Hour)},
			{Headers: []kgo.RecordHeader{{Key: "a"}, {Key: "a", Value: []byte{}}, {Key: "", Value: []byte("ä")}}},
			record(0, strings.Repeat(fmt.Sprint(i), 400_000)),
		}
		from.must(nil, from.connect(kgo.ProducerBatchCompression(codec)).ProduceSync(t.Context(), records...).FirstErr())
		sent = append(sent, records...)
	}
	start(from, to, relay.Options{})
	content := func(r *kgo.Record) string {
		return fmt.Sprintf("%q %q %v %v %#v %d", r.Key, r.Value, r.Key == nil, r.Value == nil,
			append([]kgo.RecordHeader{}, r.Headers...), r.Timestamp.UnixMilli())
	}
	for i, r := range to.await("out", len(sent)) {
		if content(r) != content(sent[i]) {
			t.Errorf("record %d is %.200s, want %.200s", i, content(r), content(sent[i]))
		}
	}
}

func TestOnlyCommittedRecordsAreCopied(t *testing.T) {
	from, to := pair(t, 1, 1)
	producer := from.connect(kgo.TransactionalID("app"))
	for _, key := range []string{"x1", "a", "x2", "x3", "b", "open"} {
		from.must(nil, producer.BeginTransaction())
		from.must(nil, producer.ProduceSync(t.Context(), record(0, key)).FirstErr())
		if key != "open" {
			from.must(nil, producer.EndTransaction(t.Context(), key[0] != 'x'))
		}
	}
	r := start(from, to, relay.Options{})
	r.await(`LagRecords:1 .*Copied:2 `)
	to.expect("out", "a b")
	r.stop()
	from.must(nil, producer.EndTransaction(t.Context(), kgo.TryAbort))
	from.produce(record(0, "c"))
	r = start(from, to, relay.Options{})
	to.expect("out", "a b c")
	r.await(isWell)
}

func TestKeysAreHashedLikeJava(t *testing.T) {
	from, to := pair(t, 2, 7)
	// These are the results of Utils.murmur2.
	hashes := map[string]int32{"21": -973932308, "foobar": -790332482, "abc": 479470107}
	for key := range hashes {
		from.produce(record(0, key), record(1, key))
	}
	start(from, to, relay.Options{})
	for _, r := range to.await("out", 6) {
		if want := hashes[string(r.Key)] & 0x7fffffff % 7; r.Partition != want {
			t.Errorf("%s is in partition %d, want %d", r.Key, r.Partition, want)
		}
	}
}

func TestAddedPartitionsAreKept(t *testing.T) {
	from, to := pair(t, 2, 2)
	r := start(from, to, relay.Options{KeepPartitions: true})
	r.await(isWell)
	from.must(from.admin.UpdatePartitions(t.Context(), 3, "in"))
	from.produce(record(0, "0"), record(1, "1"), record(2, "2"))
	r.await("partition 2 of in waits, because the target has only 2")
	to.expect("out", "0 1")
	to.must(to.admin.UpdatePartitions(t.Context(), 5, "out"))
	for _, r := range to.await("out", 3) {
		if string(r.Key) != fmt.Sprint(r.Partition) {
			t.Errorf("%s is in partition %d", r.Key, r.Partition)
		}
	}
	r.await(isWell)
}

func TestRoundTripSchedulesAndCancels(t *testing.T) {
	kafka, chronos := pair(t, 0, 0)
	back := start(chronos, kafka, relay.Options{Routes: []relay.Route{{Source: "out", Target: "out"}}})
	back.await("source: topic out does not exist")
	in := start(kafka, chronos, relay.Options{})
	kafka.create("in", 1)
	const id = "chronos-schedule-id"
	kafka.produce(record(0, "later", delay, "1h"), record(0, "paid", delay, "1h", id, "7"),
		record(0, "paid", "chronos-schedule-cancel", "7"), record(0, "now"))
	in.await("Copied:4 ")
	kafka.expect("out", "now")
	chronos.Advance(2 * time.Hour)
	kafka.Advance(2 * time.Hour)
	kafka.expect("out", "later now")
}

func TestRefusedRecordWaitsOrIsSetAside(t *testing.T) {
	from, to := pair(t, 2, 4)
	bad := record(0, "bad", delay, "soon")
	bad.Timestamp = time.Now().Add(-time.Hour)
	from.produce(record(0, "a"), record(0, "b"), bad, record(0, "c"), record(0, "d"), record(0, "e"),
		record(0, "typo", "chronos-shedule-delay", "1s"), record(0, "f"), record(1, "y"))
	r := start(from, to, relay.Options{})
	r.await(`LagRecords:6 LagSeconds:36\d\d.*partition 0 of in waits at offset 2, .*soon.*--rejected-topic`)
	from.produce(record(1, "z"))
	to.expect("out", "a b y z")
	for path, want := range map[string]string{
		"/health": "503 .. waits at offset 2", "/metrics": `200 .. chronos_relay_problems{source="in",target="out"} 1`,
	} {
		response := httptest.NewRecorder()
		r.Handler().ServeHTTP(response, httptest.NewRequest("GET", path, nil))
		if fmt.Sprint(response.Code) != want[:3] || !strings.Contains(response.Body.String(), want[7:]) {
			t.Errorf("%s: %d %s, want %s", path, response.Code, response.Body, want)
		}
	}
	r.stop()
	start(from, to, relay.Options{RejectedTopic: "rejected"}).await("Copied:4 Rejected:2")
	to.expect("out", "a b c d e f y z")
	to.expect("rejected", "bad typo")
	for _, r := range to.read("rejected") {
		headers := fmt.Sprintf("%s", r.Headers)
		for _, want := range []string{"INVALID_RECORD", "{relay-offset 2}", "{original-" + delay + " soon}"} {
			if string(r.Value) == "bad" && !strings.Contains(headers, want) {
				t.Errorf("the headers %s lack %s", headers, want)
			}
		}
	}
}

func TestRecordThatNoTopicTakesWaitsForTheOperator(t *testing.T) {
	from, to := pair(t, 1, 0)
	to.create("out", 1, "max.message.bytes", "1000", "retention.ms", "2592000000")
	to.create("rejected", 1, "max.message.bytes", "1000")
	before, err := to.admin.DescribeTopicConfigs(t.Context(), "out", "rejected")
	to.must(nil, err)
	var records []*kgo.Record
	for i, size := range []int{600, 600, 600, 2000, 600} {
		records = append(records, &kgo.Record{Key: []byte(fmt.Sprint(i)), Value: make([]byte, size)})
	}
	plain := from.connect(kgo.ProducerBatchCompression(kgo.NoCompression()))
	from.must(nil, plain.ProduceSync(t.Context(), records...).FirstErr())
	r := start(from, to, relay.Options{RejectedTopic: "rejected"})
	r.await("Copied:3 .*offset 3, which topic rejected refuses.*MESSAGE_TOO_LARGE")
	to.expect("out", "0 1 2")
	if after, _ := to.admin.DescribeTopicConfigs(t.Context(), "out", "rejected"); !reflect.DeepEqual(before, after) {
		t.Errorf("the configs were %v, and are %v", before, after)
	}
	raise := []kadm.AlterConfig{{Name: "max.message.bytes", Value: new("5000")}}
	to.must(to.admin.AlterTopicConfigs(t.Context(), raise, "out"))
	to.expect("out", "0 1 2 3 4")
	r.await(isWell)
	to.expect("rejected", "")
	if len(to.read("out")[3].Headers) > 0 {
		t.Error("the record has the headers of the rejected topic")
	}
}

func TestFullPartitionRejectsNothing(t *testing.T) {
	from, to := pair(t, 1, 0)
	to.create("out", 1, "chronos.schedule.max.pending", "2")
	from.produce(record(0, "a", delay, "1h"), record(0, "b", delay, "1h"), record(0, "c", delay, "1h"))
	r := start(from, to, relay.Options{RejectedTopic: "rejected"})
	r.await("Copied:2 Rejected:0 .*offset 2.*POLICY_VIOLATION")
	to.Advance(2 * time.Hour)
	r.await("Copied:3 Rejected:0 ")
	to.Advance(2 * time.Hour)
	to.expect("out", "a b c")
}

func TestManyRejectionsTakeShortTransactions(t *testing.T) {
	from, to := pair(t, 1, 1)
	var records []*kgo.Record
	var keys []string
	for i := range 100 {
		keys = append(keys, fmt.Sprint(100+i))
		records = append(records, record(0, keys[i], delay, "soon"), record(0, keys[i]))
	}
	from.produce(records...)
	var requests atomic.Int64
	start(from, to.tap(func(key kmsg.Key) fate {
		if key == kmsg.EndTxn {
			requests.Store(0)
		} else if key == kmsg.Produce && requests.Add(1) == 100 {
			t.Error("one transaction takes 100 round trips")
		}
		return passes
	}), relay.Options{RejectedTopic: "rejected"}).await("Copied:100 Rejected:100 ")
	to.expect("out", strings.Join(keys, " "))
	to.expect("rejected", strings.Join(keys, " "))
}

func TestDeletedTargetIsReported(t *testing.T) {
	from, to := pair(t, 1, 1)
	from.produce(record(0, "a"))
	r := start(from, to, relay.Options{})
	r.await("Copied:1 ")
	to.must(to.admin.DeleteTopic(t.Context(), "out"))
	r.await("Role:starting.*topic out was deleted")
	from.produce(record(0, "b"))
	to.create("out", 1)
	code := r.await("created again" + resumeCode)
	r.stop()
	start(from, to, relay.Options{Resume: code})
	to.expect("out", "b")
}
