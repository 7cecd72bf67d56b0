package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// shareFetchVersion is the first ShareFetch version that can request an exact number of records.
const shareFetchVersion = 2

// holder is a share group member that acquires records and keeps them locked. It sends raw
// requests, because franz-go accepts outstanding records at the next poll.
type holder struct {
	conn          *harness.Conn
	topic         string // also the group ID
	topicID       [16]byte
	partitions    []int32
	epoch         int32 // member epoch
	session       int32 // share session epoch
	nextHeartbeat time.Time
}

const holderID = "holder"

// joinHolder joins the group and waits until the given number of partitions is assigned. The caller
// closes the connection.
func joinHolder(ctx context.Context, t *target, topic string, partitions int) (*holder, error) {
	conn, err := harness.Dial(t.addr)
	if err != nil {
		return nil, err
	}
	h := &holder{conn: conn, topic: topic}
	for deadline := time.Now().Add(stableTimeout); ; {
		if err = h.heartbeat(); err == nil && len(h.partitions) == partitions {
			return h, nil
		}
		if err != nil && !kerr.IsRetriable(err) || time.Now().After(deadline) ||
			wait(ctx, stablePollEvery) != nil {
			return nil, errors.Join(err, ctx.Err(), conn.Close(),
				fmt.Errorf("the holder has %d of %d partitions", len(h.partitions), partitions))
		}
	}
}

func (h *holder) heartbeat() error {
	req := kmsg.NewPtrShareGroupHeartbeatRequest()
	req.Version, req.GroupID, req.MemberID, req.MemberEpoch = 1, h.topic, holderID, h.epoch
	req.SubscribedTopicNames = []string{h.topic}
	resp, err := h.conn.Do(req)
	if err != nil {
		return err
	}
	a := resp.(*kmsg.ShareGroupHeartbeatResponse)
	if err := kerr.ErrorForCode(a.ErrorCode); err != nil {
		return fmt.Errorf("heartbeat: %w", err)
	}
	h.epoch = a.MemberEpoch
	h.nextHeartbeat = time.Now().Add(time.Duration(a.HeartbeatIntervalMillis) * time.Millisecond)
	if a.Assignment != nil {
		for _, t := range a.Assignment.TopicPartitions {
			h.topicID, h.partitions = t.TopicID, t.Partitions
		}
	}
	return nil
}

// acquire acquires up to limit records, adds them to seen, and returns their number.
func (h *holder) acquire(limit int, seen seenOnce) (int, error) {
	const exact = 1
	req := kmsg.NewPtrShareFetchRequest()
	req.MaxWaitMillis, req.MinBytes, req.MaxBytes = 5000, 1, 50<<20
	req.MaxRecords, req.BatchSize, req.ShareAcquireMode = int32(limit), int32(limit), exact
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
		return 0, errors.New("the holder acquired no records")
	}
	return taken, nil
}

// acceptAll accepts the first perPartition records of every partition. It fails unless this member
// still holds their locks.
func (h *holder) acceptAll(perPartition int) error {
	const accept = 1
	req := kmsg.NewPtrShareFetchRequest()
	req.MaxRecords, req.BatchSize = 1, 1
	req.Topics = h.topics([]kmsg.ShareFetchRequestTopicPartitionAcknowledgementBatch{
		{LastOffset: int64(perPartition - 1), AcknowledgeTypes: []int8{accept}},
	})
	partitions, err := h.fetch(req)
	if err == nil && len(partitions) != len(h.partitions) {
		err = fmt.Errorf("%d of %d partitions are confirmed", len(partitions), len(h.partitions))
	}
	return err
}

// topics lists all assigned partitions for a request, each with the same acknowledgements.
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
	if time.Now().After(h.nextHeartbeat) {
		if err := h.heartbeat(); err != nil {
			return nil, err
		}
	}
	req.Version, req.GroupID, req.MemberID = shareFetchVersion, &h.topic, new(holderID)
	req.ShareSessionEpoch = h.session
	h.session++
	resp, err := h.conn.Do(req)
	if err != nil {
		return nil, err
	}
	a := resp.(*kmsg.ShareFetchResponse)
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
