package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/producers"
)

// DescribeProducers (key 61) returns the producer state of partitions, including open transactions.
//
// Behavior:
//   - The last timestamp is the producer's last activity by the server's clock. After a restart it
//     is the client-supplied timestamp of the producer's last batch, which Kafka always reports.
//   - A producer is listed even if all its batches are scheduled and not yet due. A transaction
//     with only such batches has no start offset and does not block consumers.
//   - Only the leader serves this request. In Kafka, followers do too.
//   - The connection is closed if the response would exceed 64 MiB.
func (s *Service) describeProducers(c *call, r *kmsg.DescribeProducersRequest) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrDescribeProducersResponse()
		out.Version = c.Version
		image := s.o.Replicas.Image()
		size := responseSize(0)
		for i := range r.Topics {
			from := &r.Topics[i]
			to := kmsg.NewDescribeProducersResponseTopic()
			to.Topic = from.Topic
			for _, index := range from.Partitions {
				known, err := s.producersOf(c, image, from.Topic, index)
				part := kmsg.NewDescribeProducersResponseTopicPartition()
				part.Partition = index
				about := aboutPartition(from.Topic, [16]byte{}, index)
				part.ErrorCode, part.ErrorMessage = c.codeOf(err, about), textOf(err)
				for j := range known {
					part.ActiveProducers = append(part.ActiveProducers, describedProducer(&known[j]))
				}
				size.add(len(known) * scalarBytes)
				if err := size.check(); err != nil {
					return nil, err
				}
				to.Partitions = append(to.Partitions, part)
			}
			out.Topics = append(out.Topics, to)
		}
		return out, nil
	}), nil
}

func (s *Service) producersOf(
	c *call, image Image, name string, index int32,
) ([]producers.Info, error) {
	if err := metadata.ValidTopicName(name); err != nil {
		return nil, err
	}
	topic, err := c.authorizedTopic(acl.Read, image, false, name, [16]byte{})
	if err != nil {
		return nil, err
	}
	partition, err := s.o.Replicas.Partition(topic.ID, index)
	if err != nil {
		return nil, err
	}
	return partition.Producers(), nil
}

func describedProducer(
	p *producers.Info,
) kmsg.DescribeProducersResponseTopicPartitionActiveProducer {
	out := kmsg.NewDescribeProducersResponseTopicPartitionActiveProducer()
	out.ProducerID, out.ProducerEpoch = int64(p.ID), int32(p.Epoch)
	out.LastSequence, out.LastTimestamp = int32(p.LastSequence), int64(p.LastMs)
	out.CoordinatorEpoch, out.CurrentTxnStartOffset = p.CoordinatorEpoch, int64(p.TxnFirst)
	return out
}
