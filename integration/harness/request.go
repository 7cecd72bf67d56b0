package harness

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The newest versions that name topics.
const (
	produceVersion = 9
	fetchVersion   = 12
)

// ProduceRequest returns a request with one batch for a topic's partition 0, to be answered when it
// is durable.
func ProduceRequest(topic string, raw []byte, timeout time.Duration) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = produceVersion, -1, int32(timeout.Milliseconds())
	t, p := kmsg.NewProduceRequestTopic(), kmsg.NewProduceRequestTopicPartition()
	t.Topic, p.Records = topic, raw
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return req
}

// FetchRequest returns a request without a session for a topic's partition 0, which waits for a
// first byte.
func FetchRequest(topic string, from int64, maxBytes int32, wait time.Duration) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.SessionEpoch = fetchVersion, -1
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = int32(wait.Milliseconds()), 1, maxBytes
	t, p := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
	t.Topic = topic
	p.FetchOffset, p.PartitionMaxBytes, p.CurrentLeaderEpoch = from, maxBytes, -1
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return req
}
