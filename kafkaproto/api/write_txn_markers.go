package api

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/txn"
)

// txnMarkersMax bounds the markers of one request, each of which takes a batch in its partition. An
// administrator sends one.
const txnMarkersMax = 10_000

// markerRaisesEpoch is the first transaction version whose markers raise the producer's epoch.
const markerRaisesEpoch = 2

// WriteTxnMarkers (key 27): end the transaction of a producer in partitions. This server's own
// coordinator needs no request for that. Who sends one is an administrator who aborts what no
// coordinator would end (KIP-664).
//
// Behavior:
//   - The answer comes when the markers are durable. Only a partition's leader takes them.
//   - A marker is written also where the producer has no transaction open. It fences older epochs.
//   - What the coordinator knows of transactional ids does not change.
//   - Of the internal topics only __consumer_offsets takes markers; others get
//     INVALID_TOPIC_EXCEPTION. Kafka writes them anywhere.
//   - A request with more than 10,000 markers closes the connection.
//
// Version notes:
//   - v2: the transaction version. From 2 on a marker needs an epoch above the producer's, else it
//     gets INVALID_PRODUCER_EPOCH (KIP-1228).
func (s *Service) writeTxnMarkers(c *call, r *kmsg.WriteTxnMarkersRequest) (Reply, error) {
	count := 0
	for i := range r.Markers {
		for j := range r.Markers[i].Topics {
			count += len(r.Markers[i].Topics[j].Partitions)
		}
	}
	if count > txnMarkersMax {
		return nil, fmt.Errorf("%w: %d markers, allowed are %d", ErrRefused, count, txnMarkersMax)
	}
	// A commit stages what the transaction has scheduled first, which may take long.
	return inTurn(func(w *Waiter) (kmsg.Response, error) {
		out, written := s.writeMarkers(r)
		out.Version = c.Version
		for i := range written {
			if err := written[i].wait(w.Ctx, c); err != nil {
				return nil, err
			}
		}
		return out, nil
	}), nil
}

// writeMarkers returns the answer, which is complete when all markers have been waited for.
func (s *Service) writeMarkers(
	r *kmsg.WriteTxnMarkersRequest,
) (out *kmsg.WriteTxnMarkersResponse, written []writtenMarker) {
	out = kmsg.NewPtrWriteTxnMarkersResponse()
	for i := range r.Markers {
		m := &r.Markers[i]
		to := kmsg.NewWriteTxnMarkersResponseMarker()
		to.ProducerID = m.ProducerID
		for _, from := range m.Topics {
			topic := kmsg.NewWriteTxnMarkersResponseMarkerTopic()
			topic.Topic = from.Topic
			topic.Partitions = make(
				[]kmsg.WriteTxnMarkersResponseMarkerTopicPartition, len(from.Partitions))
			for k, index := range from.Partitions {
				topic.Partitions[k].Partition = index
				at := txn.TopicPartition{Topic: from.Topic, Partition: index}
				pending, err := s.writeMarker(at, m)
				written = append(written, writtenMarker{at, pending, err, &topic.Partitions[k].ErrorCode})
			}
			to.Topics = append(to.Topics, topic)
		}
		out.Markers = append(out.Markers, to)
	}
	return out, written
}

func (s *Service) writeMarker(
	at txn.TopicPartition, m *kmsg.WriteTxnMarkersRequestMarker,
) (coordinator.Pending, error) {
	if m.ProducerID < 0 || m.ProducerEpoch < 0 {
		return nil, fmt.Errorf("%w: a marker of producer %d, epoch %d",
			errInvalidRequest, m.ProducerID, m.ProducerEpoch)
	}
	topic, err := findNamedTopic(s.o.Replicas.Image(), at.Topic)
	switch {
	case err != nil:
		return nil, err
	case topic.Internal && at.Topic != offsetsTopicName:
		return nil, errInvalidTopic
	case at.Partition < 0 || int(at.Partition) >= len(topic.Partitions):
		return nil, errUnknownTopic
	}
	if s.o.Cluster != nil {
		if _, err := s.o.Replicas.Partition(topic.ID, at.Partition); err != nil {
			return nil, err
		}
	}
	return s.o.Transactions.WriteMarker(at, txn.Marker{
		Producer:         producerOf(m.ProducerID, m.ProducerEpoch),
		CoordinatorEpoch: m.CoordinatorEpoch, Commit: m.Committed,
		RaisesEpoch: m.TransactionVersion >= markerRaisesEpoch,
	})
}

// writtenMarker is a marker on its way to the disk, or why there is none.
type writtenMarker struct {
	at      txn.TopicPartition
	pending coordinator.Pending
	err     error
	code    *int16 // where the answer has its outcome
}

func (m *writtenMarker) wait(ctx context.Context, c *call) error {
	if m.err == nil {
		select {
		case <-m.pending.Done():
			m.err = m.pending.Err()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	about := aboutPartition(m.at.Topic, [16]byte{}, m.at.Partition)
	*m.code = c.traced(markerCode(m.err), m.err, about)
	return nil
}

// markerCode is the code of an error for who writes a marker. A group coordinator that is not there
// yet, or a lead that has just moved, is to them a partition without a leader.
func markerCode(err error) int16 {
	switch code := codeOf(err); code {
	case kerr.CoordinatorLoadInProgress.Code, kerr.CoordinatorNotAvailable.Code,
		kerr.NotCoordinator.Code, kerr.FencedLeaderEpoch.Code, kerr.UnknownLeaderEpoch.Code:
		return kerr.NotLeaderForPartition.Code
	default:
		return code
	}
}
