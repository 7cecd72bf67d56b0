package api

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// describedPartitionsMax is Kafka's max.request.partition.size.limit.
const describedPartitionsMax = 2000

// DescribeTopicPartitions (key 75) describes topics in name order, with pagination.
//
// Behavior:
//   - An empty topic list selects all topics. An unknown topic keeps its position in the order and
//     gets UNKNOWN_TOPIC_OR_PARTITION.
//   - A response has at most 2,000 partitions, and a cursor for the next page if more remain.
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
			if c.mayDescribeTopic(t.Name) {
				names = append(names, t.Name)
			}
		}
	}
	slices.Sort(names)
	from := kmsg.DescribeTopicPartitionsRequestCursor{}
	if r.Cursor != nil {
		from = *r.Cursor
	}
	cursorErr := checkCursor(r)
	left := max(min(int(r.ResponsePartitionLimit), describedPartitionsMax), 1)
	held := int64(0)
	for _, name := range names {
		if cursorErr != nil {
			to := kmsg.NewDescribeTopicPartitionsResponseTopic()
			to.Topic, to.ErrorCode = &name, c.codeOf(cursorErr, aboutTopic(name, [16]byte{}))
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
		to, more := s.describePartitions(c, image, name, first, left)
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

// checkCursor rejects a cursor that cannot have come from an earlier response.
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

// describePartitions describes up to limit partitions of a topic, starting at index first. more
// reports whether further partitions remain.
func (s *Service) describePartitions(
	c *call, image Image, name string, first, limit int,
) (to kmsg.DescribeTopicPartitionsResponseTopic, more bool) {
	to = kmsg.NewDescribeTopicPartitionsResponseTopic()
	to.Topic, to.AuthorizedOperations = &name, operationsOmitted
	topic, err := c.authorizedTopic(acl.Describe, image, false, name, [16]byte{})
	if s.reportsOperations(codeOf(err)) {
		to.AuthorizedOperations = c.operations(acl.OfTopic(name))
	}
	if err != nil {
		to.ErrorCode = c.codeOf(err, aboutTopic(name, [16]byte{}))
		return to, false
	}
	all := s.describeTopic(c, topic)
	to.TopicID, to.IsInternal = topic.ID, topic.Internal
	end := min(first+limit, len(all.Partitions))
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
