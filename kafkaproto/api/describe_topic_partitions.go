package api

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// describedPartitionsMax is Kafka's max.request.partition.size.limit.
const describedPartitionsMax = 2000

// DescribeTopicPartitions (key 75): topics in the order of their names, some partitions at a time.
//
// Behavior:
//   - No topics are all topics. A missing one is in its place, with UNKNOWN_TOPIC_OR_PARTITION.
//   - At most 2,000 partitions are in one answer, and then the cursor at which the next one begins.
func (s *Service) describeTopicPartitions(
	c *call, r *kmsg.DescribeTopicPartitionsRequest,
) (Reply, error) {
	if err := s.checkCurrent(); err != nil {
		return nil, err
	}
	out := kmsg.NewPtrDescribeTopicPartitionsResponse()
	out.Version = c.Version
	image := s.o.Replicas.Image()
	names := make([]string, 0, len(r.Topics))
	for i := range r.Topics {
		names = append(names, r.Topics[i].Topic)
	}
	if len(names) == 0 {
		for _, t := range image.Topics() {
			names = append(names, t.Name)
		}
	}
	slices.Sort(names)
	from := kmsg.DescribeTopicPartitionsRequestCursor{}
	if r.Cursor != nil {
		from = *r.Cursor
	}
	wrong := checkCursor(r)
	left := max(min(int(r.ResponsePartitionLimit), describedPartitionsMax), 1)
	held := int64(0)
	for _, name := range names {
		if wrong != nil {
			to := kmsg.NewDescribeTopicPartitionsResponseTopic()
			to.Topic, to.ErrorCode = &name, c.codeOf(wrong, aboutTopic(name, [16]byte{}))
			out.Topics = append(out.Topics, to)
			continue
		}
		if name < from.Topic {
			continue
		}
		first := 0
		if name == from.Topic {
			first = int(from.Partition)
		}
		if left == 0 {
			out.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: name}
			break
		}
		to, more := s.describePartitions(c, image.Topic(name), name, first, left)
		out.Topics = append(out.Topics, to)
		left -= len(to.Partitions)
		held += int64(1+len(to.Partitions)) * elementBytes
		if more {
			out.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{
				Topic: name, Partition: int32(first + len(to.Partitions)),
			}
			break
		}
	}
	return ready{out, held}, nil
}

// checkCursor refuses one that no answer has given.
func checkCursor(r *kmsg.DescribeTopicPartitionsRequest) error {
	switch {
	case r.Cursor == nil:
		return nil
	case r.Cursor.Partition < 0:
		return fmt.Errorf("%w: DescribeTopicPartitionsRequest cursor partition must be valid: %d",
			errInvalidRequest, r.Cursor.Partition)
	case len(r.Topics) > 0 && !slices.ContainsFunc(r.Topics,
		func(t kmsg.DescribeTopicPartitionsRequestTopic) bool { return t.Topic == r.Cursor.Topic }):
		return fmt.Errorf("%w: DescribeTopicPartitionsRequest topic list should contain the cursor"+
			" topic: %s", errInvalidRequest, r.Cursor.Topic)
	}
	return nil
}

// describePartitions returns a topic with its partitions from an index on, at most so many. more
// says that there are others behind them.
func (s *Service) describePartitions(
	c *call, topic *metadata.Topic, name string, first, most int,
) (to kmsg.DescribeTopicPartitionsResponseTopic, more bool) {
	to = kmsg.NewDescribeTopicPartitionsResponseTopic()
	to.Topic, to.AuthorizedOperations = &name, operationsNotAsked
	if topic == nil {
		to.ErrorCode = c.codeOf(fmt.Errorf("%w: topic %s", errUnknownTopic, name),
			aboutTopic(name, [16]byte{}))
		return to, false
	}
	all := s.describeTopic(topic)
	to.TopicID, to.IsInternal, to.AuthorizedOperations = topic.ID, topic.Internal, topicOperations
	end := min(first+most, len(all.Partitions))
	for i := first; i < end; i++ {
		p, of := kmsg.NewDescribeTopicPartitionsResponseTopicPartition(), &all.Partitions[i]
		p.ErrorCode, p.Partition, p.LeaderID = of.ErrorCode, of.Partition, of.Leader
		p.LeaderEpoch, p.Replicas, p.ISR = of.LeaderEpoch, of.Replicas, of.ISR
		p.OfflineReplicas = of.OfflineReplicas
		p.EligibleLeaderReplicas, p.LastKnownELR = []int32{}, []int32{} // Java cannot read null.
		to.Partitions = append(to.Partitions, p)
	}
	return to, end < len(all.Partitions)
}
