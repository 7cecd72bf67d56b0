package integration

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// dialAs connects under the software name of a client library.
func dialAs(t *testing.T, addr, software string) *harness.Conn {
	t.Helper()
	c, hello := dial(t, addr), kmsg.NewPtrApiVersionsRequest()
	hello.Version, hello.ClientSoftwareName, hello.ClientSoftwareVersion = 3, software, "1"
	if _, err := c.Do(hello); err != nil {
		t.Fatal(err)
	}
	return c
}

func wantProduceCode(t *testing.T, c *harness.Conn, topic string, b harness.Batch, want int16) {
	t.Helper()
	if p := produceRaw(t, c, topic, encode(t, b)); p.ErrorCode != want {
		t.Fatalf("sequence %d gets %v (%s), want %v",
			b.Sequence, kerr.ErrorForCode(p.ErrorCode), text(p.ErrorMessage), kerr.ErrorForCode(want))
	}
}

func TestSuccessorOfARefusedBatch(t *testing.T) {
	harness.Parallel(t)
	addr, topic := sharedAddr(t), topicName(t)
	c := dial(t, addr)
	id, epoch := initProducer(t, c)
	send := func(sequence int32, bytes int, want int16) {
		t.Helper()
		b := harness.PlainBatch(time.Now().UnixMilli(), harness.Record(strings.Repeat("x", bytes)))
		b.ProducerID, b.Epoch, b.Sequence = id, epoch, sequence
		wantProduceCode(t, c, topic, b, want)
	}
	send(0, 1, kerr.UnknownTopicOrPartition.Code)
	createNamedTopic(t, addr, topic, 1, "max.message.bytes", "1000")
	send(1, 1, kerr.NotEnoughReplicas.Code)
	send(0, 1, 0)
	send(1, 1, 0)
	send(2, 2000, kerr.MessageTooLarge.Code)
	send(3, 1, kerr.NotEnoughReplicas.Code)
	send(3, 1, kerr.OutOfOrderSequenceNumber.Code) // The client has given up on the predecessor.
	send(2, 1, 0)

	// Java's first batch is still on its way to the previous leader.
	c = dialAs(t, addr, "apache-kafka-java")
	id, epoch = initProducer(t, c)
	send(1, 1, kerr.NotEnoughReplicas.Code)
	send(0, 1, 0)
	send(1, 1, 0)

	// An expired producer goes on after one retry.
	id, epoch = initProducer(t, c)
	send(7, 1, kerr.NotEnoughReplicas.Code)
	send(7, 1, 0)
}

func TestCancellationBehindARefusedBatch(t *testing.T) {
	harness.Parallel(t)
	addr, topic, now := sharedAddr(t), topicName(t), time.Now().UnixMilli()
	reminder := harness.PlainBatch(now, harness.Record("", "chronos-schedule-delay", "1h", "chronos-schedule-id", "a"))
	cancellation := harness.PlainBatch(now, harness.Record("", "chronos-schedule-cancel", "a"))
	c := dialAs(t, addr, "confluent-kafka-python")
	wantProduceCode(t, c, topic, reminder, kerr.UnknownTopicOrPartition.Code)
	createNamedTopic(t, addr, topic, 1)
	wantProduceCode(t, c, topic, harness.PlainBatch(now, harness.Record("plain")), 0)
	wantProduceCode(t, c, topic, cancellation, kerr.NotEnoughReplicas.Code)
	if _, err := c.Do(harness.ProduceRequest(topic, encode(t, reminder), testenv.Patience)); !errors.Is(err, io.EOF) {
		t.Fatalf("the next request ends with %v, want the end of the connection", err)
	}
	c = dialAs(t, addr, "confluent-kafka-python")
	wantProduceCode(t, c, topic, reminder, 0)
	wantProduceCode(t, c, topic, cancellation, 0)
}
