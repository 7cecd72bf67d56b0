package harness

import (
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The latest versions that identify topics by name.
const (
	produceVersion = 9
	fetchVersion   = 12
)

// ProduceRequest returns an acks=-1 request with one batch for partition 0 of a topic.
func ProduceRequest(topic string, raw []byte, timeout time.Duration) *kmsg.ProduceRequest {
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis = produceVersion, -1, int32(timeout.Milliseconds())
	t, p := kmsg.NewProduceRequestTopic(), kmsg.NewProduceRequestTopicPartition()
	t.Topic, p.Records = topic, raw
	t.Partitions = append(t.Partitions, p)
	req.Topics = append(req.Topics, t)
	return req
}

// FetchRequest returns a sessionless request for partition 0 of a topic, with min_bytes 1.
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
