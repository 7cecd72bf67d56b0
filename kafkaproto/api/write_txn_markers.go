package api

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// txnMarkersMax limits the markers in one request, because each appends a batch to its partition.
// Admin tools send a single marker.
const txnMarkersMax = 10_000

// markerRaisesEpoch is the first transaction version whose markers raise the producer's epoch.
const markerRaisesEpoch = 2

// WriteTxnMarkers (key 27) ends a producer's transaction in the given partitions. This server's
// coordinator does not use the API. Administrators use it to abort hanging transactions (KIP-664).
//
// Behavior:
//   - The response is sent once the markers are durable. Only a partition's leader accepts them.
//   - A marker is written even if the producer has no open transaction. It fences older epochs.
//   - The transaction coordinator's state does not change.
//   - Internal topics other than __consumer_offsets get INVALID_TOPIC_EXCEPTION. Kafka writes
//     markers to any topic.
//   - A request with more than 10,000 markers closes the connection.
//
// Version notes:
//   - v2: the transaction version. From transaction version 2, a marker's epoch must exceed the
//     producer's, or it gets INVALID_PRODUCER_EPOCH (KIP-1228).
func (s *Service) writeTxnMarkers(c *call, r *kmsg.WriteTxnMarkersRequest) (Reply, error) {
	count := 0
	for i := range r.Markers {
		for j := range r.Markers[i].Topics {
			count += len(r.Markers[i].Topics[j].Partitions)
		}
	}
	if count > txnMarkersMax {
		return nil, fmt.Errorf("%w: %d markers exceed the limit of %d", ErrRefused, count, txnMarkersMax)
	}
	// The reply is deferred because a commit first stages the transaction's scheduled records, which
	// can be slow.
	return deferredReply(func(w *Waiter) (kmsg.Response, error) {
		out, written := s.writeMarkers(c, r)
		out.Version = c.Version
		for i := range written {
			if err := written[i].wait(w.Ctx, c); err != nil {
				return nil, err
			}
		}
		return out, nil
	}), nil
}

func authorizeWriteTxnMarkers(c *call, _ *kmsg.WriteTxnMarkersRequest) error {
	return c.authorize(markerOperation(c), acl.OfCluster())
}

// markerOperation selects one of the two operations on the cluster that allow writing markers.
func markerOperation(c *call) acl.Operation {
	if c.holdsOnCluster(acl.ClusterAction) {
		return acl.ClusterAction
	}
	return acl.Alter
}

// writeMarkers starts all marker writes. The response is complete once the caller has waited for
// each.
func (s *Service) writeMarkers(
	c *call, r *kmsg.WriteTxnMarkersRequest,
) (out *kmsg.WriteTxnMarkersResponse, written []markerWrite) {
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
				c.auditChange(err, markerOperation(c), acl.OfCluster(), fmt.Sprintf(
					"transaction marker for producer %d in %s-%d: commit=%t",
					m.ProducerID, at.Topic, index, m.Committed))
				written = append(written, markerWrite{at, pending, err, &topic.Partitions[k].ErrorCode})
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
		return nil, fmt.Errorf("%w: marker with invalid producer ID %d or epoch %d",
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

// markerWrite is a marker write in progress, or the error that prevented it.
type markerWrite struct {
	at      txn.TopicPartition
	pending coordinator.Pending
	err     error
	code    *int16 // the error code field in the response
}

func (m *markerWrite) wait(ctx context.Context, c *call) error {
	if m.err == nil {
		select {
		case <-m.pending.Done():
			m.err = m.pending.Err()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	about := aboutPartition(m.at.Topic, [16]byte{}, m.at.Partition)
	*m.code = c.logError(markerCode(m.err), m.err, about)
	return nil
}

// markerCode returns the error code for a marker write. An unavailable group coordinator or a
// leader epoch mismatch is reported as NOT_LEADER_OR_FOLLOWER.
func markerCode(err error) int16 {
	switch code := codeOf(err); code {
	case kerr.CoordinatorLoadInProgress.Code, kerr.CoordinatorNotAvailable.Code,
		kerr.NotCoordinator.Code, kerr.FencedLeaderEpoch.Code, kerr.UnknownLeaderEpoch.Code:
		return kerr.NotLeaderForPartition.Code
	default:
		return code
	}
}
