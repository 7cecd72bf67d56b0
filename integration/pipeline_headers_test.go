package integration

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// outboxRow returns a record as an outbox router sends it: with a header for each column, which is null unless
// set has a value for it.
func outboxRow(value string, set ...string) kmsg.Record {
	r := harness.Record(value, set...)
	columns := []string{headerTs, headerDelay, "chronos-schedule-id", "chronos-schedule-every", headerMessageID}
	for _, name := range columns {
		if !slices.Contains(set, name) {
			r.Headers = append(r.Headers, kmsg.Header{Key: name})
		}
	}
	return r
}

// TestOutboxRows sends ordinary rows, scheduled rows and a cancellation, and kills the server in between, so that
// it replays their message IDs and its schedule.
func TestOutboxRows(t *testing.T) {
	harness.Parallel(t)
	const id, cancel, every = "chronos-schedule-id", "chronos-schedule-cancel", "chronos-schedule-every"
	s := harness.Start(t, harness.Options{})
	topic := createTopic(t, s.Addr(), 1)
	send := func(rows ...kmsg.Record) kmsg.ProduceResponseTopicPartition {
		return produceRaw(t, dial(t, s.Addr()), topic, encode(t, harness.PlainBatch(time.Now().UnixMilli(), rows...)))
	}
	accept := func(offset int64, rows ...kmsg.Record) {
		t.Helper()
		if p := send(rows...); p.ErrorCode != 0 || p.BaseOffset != offset || p.ErrorMessage != nil {
			t.Fatalf("code %d, offset %d, message %s; want offset %d", p.ErrorCode, p.BaseOffset, text(p.ErrorMessage), offset)
		}
	}
	micros := func(d time.Duration) string { return strconv.FormatInt(time.Now().Add(d).UnixMicro(), 10) }
	job := outboxRow("job", id, "job", every, "1h", headerTs, micros(-time.Minute))

	accept(0, outboxRow("plain"), outboxRow("once", headerMessageID, "m"))
	accept(2, outboxRow("late", headerDelay, "-1500"), outboxRow("between"), outboxRow("past", headerTs, micros(-time.Hour)))
	accept(-1, outboxRow("cancelled", id, "a", headerTs, micros(time.Hour)), job, outboxRow("beside"))
	stray := outboxRow("stray")
	stray.Headers = append(stray.Headers, kmsg.Header{Key: cancel})
	checkRecordError(t, send(outboxRow("neighbour"), stray), 1, "is null")
	stray.Headers = stray.Headers[len(stray.Headers)-1:]
	checkRecordError(t, send(outboxRow("neighbour"), stray), 1, "is null")
	s.Restart()
	// A cancellation that found no record would have a message, and a job that started afresh would run again.
	accept(-1, outboxRow("again", headerMessageID, "m"), outboxRow("cancel", cancel, "a"))
	if p := send(job); p.ErrorCode != 0 || p.BaseOffset != -1 || !strings.Contains(text(p.ErrorMessage), "changes nothing") {
		t.Fatalf("a repeated declaration: code %d, offset %d, message %s", p.ErrorCode, p.BaseOffset, text(p.ErrorMessage))
	}
	accept(-1, outboxRow("last", headerDelay, fence))

	want := []string{"plain", "once", "late", "between", "past", "job", "beside", "last"}
	var got []string
	for _, r := range storedRecords(t, s.Addr(), topic, len(want)) {
		got = append(got, string(r.Value))
	}
	if !slices.Equal(got, want) {
		t.Errorf("read %q, want %q", got, want)
	}
}

// TestBatchWithoutOffset checks that no client reports an offset for a record of a mixed batch, or for its retry.
func TestBatchWithoutOffset(t *testing.T) {
	harness.Parallel(t)
	for software, want := range map[string]int64{
		"apache-kafka-java": -1, "kgo": -1, // These report -1 for every record.
		"librdkafka": -3, "confluent-kafka-python": -3, "sarama": -3, // These add the record's index.
	} {
		t.Run(software, func(t *testing.T) {
			harness.Parallel(t)
			addr := sharedAddr(t)
			topic, c := createTopic(t, addr, 1), dial(t, addr)
			hello := &kmsg.ApiVersionsRequest{Version: 3, ClientSoftwareName: software, ClientSoftwareVersion: "1"}
			if _, err := c.Do(hello); err != nil {
				t.Fatal(err)
			}
			id, epoch := initProducer(t, c)
			send := func(sequence int32, records ...kmsg.Record) int64 {
				return mustProduceRaw(t, c, topic, encode(t, harness.Batch{
					ProducerID: id, Epoch: epoch, Sequence: sequence, Timestamp: time.Now().UnixMilli(), Records: records,
				}))
			}
			plain, later := harness.Record("plain"), harness.Record("later", headerDelay, "1h")
			got := fmt.Sprint(send(0, later, plain, plain), send(0, later, plain, plain), send(3, later), send(4, plain, plain))
			if want := fmt.Sprint(want, want, -1, 2); got != want {
				t.Errorf("the base offsets are %s, want %s", got, want)
			}
		})
	}
}
