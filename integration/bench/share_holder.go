package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// shareFetchVersion is the first in which a member can ask for an exact number of records.
const shareFetchVersion = 2

// holder is a member of a share group that takes records and keeps them. It speaks the protocol
// itself, for franz-go accepts what it has at the next poll.
type holder struct {
	conn       *harness.Conn
	topic      string // and group
	topicID    [16]byte
	partitions []int32
	epoch      int32 // in the group
	session    int32 // the epoch of its share session
	nextBeat   time.Time
}

const holderID = "holder"

// joinHolder returns a member that has so many partitions. The caller closes its connection.
func joinHolder(ctx context.Context, t *target, topic string, partitions int) (*holder, error) {
	conn, err := harness.Dial(t.addr)
	if err != nil {
		return nil, err
	}
	h := &holder{conn: conn, topic: topic}
	for deadline := time.Now().Add(settledMax); ; {
		if err = h.beat(); err == nil && len(h.partitions) == partitions {
			return h, nil
		}
		if err != nil && !kerr.IsRetriable(err) || time.Now().After(deadline) ||
			wait(ctx, settledEvery) != nil {
			return nil, errors.Join(err, ctx.Err(), conn.Close(),
				fmt.Errorf("the holder has %d of %d partitions", len(h.partitions), partitions))
		}
	}
}

func (h *holder) beat() error {
	req := kmsg.NewPtrShareGroupHeartbeatRequest()
	req.Version, req.GroupID, req.MemberID, req.MemberEpoch = 1, h.topic, holderID, h.epoch
	req.SubscribedTopicNames = []string{h.topic}
	answer, err := h.conn.Do(req)
	if err != nil {
		return err
	}
	a := answer.(*kmsg.ShareGroupHeartbeatResponse)
	if err := kerr.ErrorForCode(a.ErrorCode); err != nil {
		return fmt.Errorf("heartbeat: %w", err)
	}
	h.epoch = a.MemberEpoch
	h.nextBeat = time.Now().Add(time.Duration(a.HeartbeatIntervalMillis) * time.Millisecond)
	if a.Assignment != nil {
		for _, t := range a.Assignment.TopicPartitions {
			h.topicID, h.partitions = t.TopicID, t.Partitions
		}
	}
	return nil
}

// take locks so many records at most, marks them as seen, and says how many they were.
func (h *holder) take(most int, seen seenOnce) (int, error) {
	const exact = 1
	req := kmsg.NewPtrShareFetchRequest()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = 5000, 1, 50<<20
	req.MaxRecords, req.BatchSize, req.ShareAcquireMode = int32(most), int32(most), exact
	if h.session == 0 {
		req.Topics = h.topics(nil)
	}
	partitions, err := h.fetch(req)
	if err != nil {
		return 0, err
	}
	taken := 0
	for _, p := range partitions {
		for _, r := range p.AcquiredRecords {
			for offset := r.FirstOffset; offset <= r.LastOffset; offset++ {
				if err := seen.add(p.Partition, offset); err != nil {
					return taken, err
				}
				taken++
			}
		}
	}
	if taken == 0 {
		return 0, errors.New("the holder gets no more records")
	}
	return taken, nil
}

// acceptAll accepts the first records of each partition, which only who holds them may do.
func (h *holder) acceptAll(each int) error {
	const accept = 1
	req := kmsg.NewPtrShareFetchRequest()
	req.MaxRecords, req.BatchSize = 1, 1
	req.Topics = h.topics([]kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
		{LastOffset: int64(each - 1), AcknowledgeTypes: []int8{accept}},
	})
	partitions, err := h.fetch(req)
	if err == nil && len(partitions) != len(h.partitions) {
		err = fmt.Errorf("%d of %d partitions are confirmed", len(partitions), len(h.partitions))
	}
	return err
}

// topics names all of its partitions, each with the same acknowledgements.
func (h *holder) topics(
	acks []kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch,
) []kmsg.ShareFetchRequestTopic {
	t := kmsg.ShareFetchRequestTopic{TopicID: h.topicID}
	for _, p := range h.partitions {
		t.Partitions = append(t.Partitions,
			kmsg.ShareFetchRequestTopicPartition{Partition: p, AcknowledgementBatches: acks})
	}
	return []kmsg.ShareFetchRequestTopic{t}
}

// fetch sends the next request of the session, after a heartbeat if one is due.
func (h *holder) fetch(
	req *kmsg.ShareFetchRequest,
) (partitions []kmsg.ShareFetchResponseTopicPartition, err error) {
	if time.Now().After(h.nextBeat) {
		if err := h.beat(); err != nil {
			return nil, err
		}
	}
	req.Version, req.GroupID, req.MemberID = shareFetchVersion, &h.topic, new(holderID)
	req.ShareSessionEpoch = h.session
	h.session++
	answer, err := h.conn.Do(req)
	if err != nil {
		return nil, err
	}
	a := answer.(*kmsg.ShareFetchResponse)
	code := a.ErrorCode
	for _, t := range a.Topics {
		partitions = append(partitions, t.Partitions...)
	}
	for _, p := range partitions {
		code = cmp.Or(code, p.ErrorCode, p.AcknowledgeErrorCode)
	}
	if err := kerr.ErrorForCode(code); err != nil {
		return nil, fmt.Errorf("the holder's fetch: %w", err)
	}
	return partitions, nil
}
