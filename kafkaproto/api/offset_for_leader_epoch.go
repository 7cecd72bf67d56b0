package api

import (
	"cmp"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// OffsetForLeaderEpoch (key 23) returns the end offset of a leader epoch, so that a client can
// detect log truncation.
//
// Behavior:
//   - The response has the largest epoch that does not exceed the requested one, and its end
//     offset. Both are -1 if there is no such epoch.
//   - Only the leader serves this request, regardless of the replica ID.
//
// Version notes:
//   - v2: current leader epoch; v3: replica ID; v4: flexible
func (s *Service) offsetForLeaderEpoch(
	c *call, r *kmsg.OffsetForLeaderEpochRequest,
) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrOffsetForLeaderEpochResponse()
		out.Version = c.Version
		image := s.o.Replicas.Image()
		for i := range r.Topics {
			t := &r.Topics[i]
			topic, topicErr := findTopic(image, false, t.Topic, [16]byte{})
			if !c.holdsOnCluster(acl.ClusterAction) {
				topicErr = cmp.Or(c.authorize(acl.Describe, acl.OfTopic(t.Topic)), topicErr)
			}
			to := kmsg.NewOffsetForLeaderEpochResponseTopic()
			to.Topic = t.Topic
			for j := range t.Partitions {
				p := &t.Partitions[j]
				po := kmsg.NewOffsetForLeaderEpochResponseTopicPartition()
				po.Partition = p.Partition
				po.LeaderEpoch, po.EndOffset = -1, -1
				err := topicErr
				if err == nil {
					err = s.epochEnd(topic, p, &po)
				}
				po.ErrorCode = c.codeOf(err, aboutPartition(t.Topic, [16]byte{}, p.Partition))
				to.Partitions = append(to.Partitions, po)
			}
			out.Topics = append(out.Topics, to)
		}
		return out, nil
	}), nil
}

func (s *Service) epochEnd(
	topic *metadata.Topic,
	p *kmsg.OffsetForLeaderEpochRequestTopicPartition,
	out *kmsg.OffsetForLeaderEpochResponseTopicPartition,
) error {
	part, err := s.o.Replicas.Partition(topic.ID, p.Partition)
	if err != nil {
		return err
	}
	if err := part.CheckEpoch(batch.LeaderEpoch(p.CurrentLeaderEpoch)); err != nil {
		return err
	}
	epoch, end := part.EpochEnd(batch.LeaderEpoch(p.LeaderEpoch))
	out.LeaderEpoch, out.EndOffset = int32(epoch), int64(end)
	return nil
}
