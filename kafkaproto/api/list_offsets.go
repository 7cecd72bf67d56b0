package api

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// The special timestamps of ListOffsets, and the versions that introduced them.
const (
	timestampLatest               = -1
	timestampEarliest             = -2
	timestampMax                  = -3 // v7
	timestampEarliestLocal        = -4 // v8
	timestampLatestTiered         = -5 // v9
	timestampEarliestPendingLoad  = -6 // v11
	timestampMaxVersion           = 7
	timestampEarliestLocalVersion = 8
	timestampLatestTieredVersion  = 9
	timestampPendingLoadVersion   = 11
)

// ListOffsets (key 2) returns the offset for a timestamp, or the start or end of a partition.
//
// Behavior:
//   - The latest offset is the high watermark, or the last stable offset for read_committed.
//   - A timestamp selects the first record at or after it. If there is none, the offset is -1
//     without an error.
//   - Without tiered storage, the earliest local offset equals the earliest offset, and the tiered
//     offsets are -1. A search of remote records that outlasts the timeout gets a retriable error.
//   - A duplicate partition gets INVALID_REQUEST.
//   - Only the leader serves this request, regardless of the replica ID.
//
// Version notes:
//   - v2: isolation level; v4: leader epochs; v6: flexible; v10: timeout
//   - A special timestamp in a version that predates it gets UNSUPPORTED_VERSION
func (s *Service) listOffsets(c *call, r *kmsg.ListOffsetsRequest) (Reply, error) {
	return deferredReply(func(w *Waiter) (kmsg.Response, error) {
		timeout := remoteSearchTimeout
		if r.Version >= listOffsetsTimeoutVersion && r.TimeoutMillis > 0 {
			timeout = min(timeout, time.Duration(r.TimeoutMillis)*time.Millisecond)
		}
		ctx, cancel := context.WithTimeout(w.Ctx, timeout)
		defer cancel()
		var out *kmsg.ListOffsetsResponse
		err := tier.Await(ctx, func() (pending error) {
			out, pending = s.listAllOffsets(c, r, false)
			return pending
		})
		if err != nil {
			out, _ = s.listAllOffsets(c, r, true)
		}
		return out, nil
	}), nil
}

const (
	// remoteSearchTimeout is well below the request timeouts of clients. The downloads go on, so a retry
	// continues the search.
	remoteSearchTimeout       = 8 * time.Second
	listOffsetsTimeoutVersion = 10
)

// listAllOffsets makes one pass over the partitions, so that their downloads run in parallel. Unless
// the pass is the last, it returns a pending download instead of a complete response.
func (s *Service) listAllOffsets(
	c *call, r *kmsg.ListOffsetsRequest, isLast bool,
) (out *kmsg.ListOffsetsResponse, pending error) {
	out = kmsg.NewPtrListOffsetsResponse()
	out.Version = c.Version
	image := s.o.Replicas.Image()
	requested := countPartitions(r)
	for i := range r.Topics {
		t := &r.Topics[i]
		topic, topicErr := c.authorizedTopic(acl.Describe, image, false, t.Topic, [16]byte{})
		to := kmsg.NewListOffsetsResponseTopic()
		to.Topic = t.Topic
		for j := range t.Partitions {
			p := &t.Partitions[j]
			err := topicErr
			if requested[topicPartition{t.Topic, p.Partition}] > 1 && !isDenial(err) {
				err = fmt.Errorf("%w: partition %d appears twice in the request", errInvalidRequest,
					p.Partition)
			}
			found := partition.FoundOffset{Offset: -1, Timestamp: -1, Epoch: -1}
			if err == nil {
				found, err = s.listOffset(r, topic, p)
			}
			if tier.AsPending(err) != nil && !isLast {
				pending = err
				continue
			}
			po := kmsg.NewListOffsetsResponseTopicPartition()
			po.Partition = p.Partition
			po.ErrorCode = c.codeOf(err, aboutPartition(t.Topic, [16]byte{}, p.Partition))
			po.Offset, po.Timestamp = int64(found.Offset), int64(found.Timestamp)
			po.LeaderEpoch = int32(found.Epoch)
			to.Partitions = append(to.Partitions, po)
		}
		out.Topics = append(out.Topics, to)
	}
	return out, pending
}

type topicPartition struct {
	topic string
	index int32
}

func countPartitions(r *kmsg.ListOffsetsRequest) map[topicPartition]int {
	requested := map[topicPartition]int{}
	for i := range r.Topics {
		for j := range r.Topics[i].Partitions {
			requested[topicPartition{r.Topics[i].Topic, r.Topics[i].Partitions[j].Partition}]++
		}
	}
	return requested
}

// checkTimestamp rejects special timestamps that the request version does not support.
func checkTimestamp(version int16, ts int64) error {
	since := int16(-1)
	switch ts {
	case timestampLatest, timestampEarliest:
		return nil
	case timestampMax:
		since = timestampMaxVersion
	case timestampEarliestLocal:
		since = timestampEarliestLocalVersion
	case timestampLatestTiered:
		since = timestampLatestTieredVersion
	case timestampEarliestPendingLoad:
		since = timestampPendingLoadVersion
	default:
		if ts >= 0 {
			return nil
		}
	}
	if since < 0 || version < since {
		return fmt.Errorf("%w: timestamp %d in version %d", errUnsupportedVersion, ts, version)
	}
	return nil
}

func (s *Service) listOffset(
	r *kmsg.ListOffsetsRequest, topic *metadata.Topic, p *kmsg.ListOffsetsRequestTopicPartition,
) (partition.FoundOffset, error) {
	notFound := partition.FoundOffset{Offset: -1, Timestamp: -1, Epoch: -1}
	if err := checkTimestamp(r.Version, p.Timestamp); err != nil {
		return notFound, err
	}
	part, err := s.o.Replicas.Partition(topic.ID, p.Partition)
	if err != nil {
		return notFound, err
	}
	if err := part.CheckEpoch(batch.LeaderEpoch(p.CurrentLeaderEpoch)); err != nil {
		return notFound, err
	}
	return part.OffsetForTime(p.Timestamp, r.IsolationLevel == 1)
}
