package api

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// OffsetDelete (key 47) deletes committed offsets of a group.
//
// Behavior:
//   - A successful response means that the deletion is durable. A partition without a committed
//     offset is not an error.
//   - A topic that the group subscribes to gets GROUP_SUBSCRIBED_TO_TOPIC and keeps its offsets.
//   - Unknown topics and partitions get UNKNOWN_TOPIC_OR_PARTITION.
//   - A response with a top-level error has no topics.
func (s *Service) offsetDelete(c *call, r *kmsg.OffsetDeleteRequest) (Reply, error) {
	return deferredReply(func(w *Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrOffsetDeleteResponse()
		out.Version = c.Version
		in := groups.DeleteOffsetsRequest{GroupID: r.Group}
		f := s.newFinder(c.ctx)
		var codes codeSlots
		for i := range r.Topics {
			t := &r.Topics[i]
			last := lastIndex(t.Partitions,
				func(p *kmsg.OffsetDeleteRequestTopicPartition) int32 { return p.Partition })
			topic, err := c.authorizedAtCoordinator(acl.Read, &f, false, t.Topic, [16]byte{}, last)
			to := deletedTopic(t, c.codeOf(err, aboutTopic(t.Topic, [16]byte{})))
			out.Topics = append(out.Topics, to)
			if err != nil {
				continue
			}
			known := groups.FetchTopic{Topic: t.Topic}
			for j, p := range t.Partitions {
				if codes.expect(c, topic, p.Partition, &to.Partitions[j].ErrorCode) {
					known.Partitions = append(known.Partitions, p.Partition)
				}
			}
			in.Topics = append(in.Topics, known)
		}
		done := make(chan groups.CommitResponse, 1)
		s.o.Groups.DeleteOffsets(in, func(a groups.CommitResponse) {
			auditDeletedOffsets(c, in.GroupID, a)
			done <- a
		})
		select {
		case a := <-done:
			codes.fill(c, a)
			if a.Err != nil {
				out.ErrorCode, out.Topics = c.codeOf(a.Err, aboutGroup(r.Group)), nil
			}
			return out, nil
		case <-w.Ctx.Done():
			return nil, w.Ctx.Err()
		}
	}), nil
}

func auditDeletedOffsets(c *call, group string, a groups.CommitResponse) {
	for _, t := range a.Topics {
		var deleted []int32
		for _, p := range t.Partitions {
			if p.Err == nil {
				deleted = append(deleted, p.Partition)
			}
		}
		if len(deleted) > 0 {
			c.auditChange(a.Err, acl.Delete, acl.OfGroup(group),
				fmt.Sprintf("offsets of topic %s deleted in partitions %v", t.Topic, deleted))
		}
	}
}

// deletedTopic builds a response topic with the same error code for all its partitions.
func deletedTopic(t *kmsg.OffsetDeleteRequestTopic, code int16) kmsg.OffsetDeleteResponseTopic {
	out := kmsg.NewOffsetDeleteResponseTopic()
	out.Topic = t.Topic
	for _, p := range t.Partitions {
		po := kmsg.NewOffsetDeleteResponseTopicPartition()
		po.Partition, po.ErrorCode = p.Partition, code
		out.Partitions = append(out.Partitions, po)
	}
	return out
}
