package api_test

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/compression"
)

func TestDescribeProducers(t *testing.T) {
	b := newFixture(t)
	b.topic("t", 2)
	b.replicas.Of("t", 0).Put(records(t, 10, 1, compression.None))
	b.replicas.Of("t", 0).Put(transactional(t, producer))
	b.replicas.Of("t", 1).Offline(errors.New("corrupt log"))
	r := kmsg.NewPtrDescribeProducersRequest()
	r.Topics = []kmsg.DescribeProducersRequestTopic{
		{Topic: "t", Partitions: []int32{0, 1, 2}},
		{Topic: "u", Partitions: []int32{0}},
		{Topic: "a/b", Partitions: []int32{0}},
	}
	out := b.do(r).(*kmsg.DescribeProducersResponse).Topics
	for _, c := range []struct {
		topic, at int
		want      *kerr.Error
	}{
		{0, 1, kerr.KafkaStorageError},
		{0, 2, kerr.UnknownTopicOrPartition},
		{1, 0, kerr.UnknownTopicOrPartition},
		{2, 0, kerr.InvalidTopicException},
	} {
		p := out[c.topic].Partitions[c.at]
		if out[c.topic].Topic != r.Topics[c.topic].Topic || p.Partition != int32(c.at) ||
			p.ErrorCode != c.want.Code || p.ErrorMessage == nil {
			t.Errorf("%s-%d: %+v, want %v", out[c.topic].Topic, c.at, p, c.want)
		}
	}
	p := out[0].Partitions[0]
	if p.ErrorCode != 0 || len(p.ActiveProducers) != 2 {
		t.Fatalf("described %+v", p)
	}
	plain, open := p.ActiveProducers[0], p.ActiveProducers[1]
	if plain.CoordinatorEpoch != -1 || plain.CurrentTxnStartOffset != -1 || plain.LastSequence != -1 {
		t.Errorf("a plain producer is %+v", plain)
	}
	if open.ProducerID != int64(producer.ID) || open.ProducerEpoch != int32(producer.Epoch) ||
		open.LastTimestamp != 10 || open.CoordinatorEpoch != 2 || open.CurrentTxnStartOffset != 10 {
		t.Errorf("transactional producer: %+v", open)
	}
}
