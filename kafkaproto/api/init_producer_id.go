package api

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// InitProducerId (key 22) assigns a producer ID to an idempotent or transactional producer.
//
// Behavior:
//   - Without a transactional ID, every call returns a new ID with epoch 0, regardless of the
//     producer's current ID and epoch, as in Kafka.
//   - With a transactional ID, the previous producer is fenced and its open transaction is aborted.
//     The request waits up to a second for the abort. Kafka returns CONCURRENT_TRANSACTIONS instead
//     of waiting.
//   - Two-phase commit (KIP-939, version 6) is not supported.
//
// Version notes:
//   - v2: flexible; v3: the producer's current ID and epoch, both or neither
//   - v4: PRODUCER_FENCED replaces INVALID_PRODUCER_EPOCH
func (s *Service) initProducerID(c *call, r *kmsg.InitProducerIDRequest) (Reply, error) {
	id := orEmpty(r.TransactionalID)
	responseFor := func(a txn.Response) kmsg.Response {
		out := kmsg.NewPtrInitProducerIDResponse()
		out.Version = c.Version
		out.ErrorCode = c.txnCode(a.Err, id, c.Version >= initFenced, true)
		out.ProducerID, out.ProducerEpoch = int64(a.Producer.ID), int16(a.Producer.Epoch)
		return out
	}
	if (r.ProducerID == -1) != (r.ProducerEpoch == -1) {
		err := fmt.Errorf("%w: producer ID and epoch must be set together", errInvalidRequest)
		return ready{Response: responseFor(txn.Response{Producer: txn.NoProducer, Err: err})}, nil
	}
	if r.TransactionalID == nil {
		return deferredReply(func(*Waiter) (kmsg.Response, error) {
			id, err := s.o.Replicas.NextProducerID()
			if errors.Is(err, cluster.ErrNoMetadataQuorum) { // Older clients treat a timeout as fatal.
				err = coordinatorLoading(err)
			}
			if err != nil {
				return responseFor(txn.Response{Producer: txn.NoProducer, Err: err}), nil
			}
			return responseFor(txn.Response{Producer: txn.Producer{ID: id}}), nil
		}), nil
	}
	p := newPromise(elementBytes)
	s.o.Transactions.Init(txn.InitRequest{
		TransactionalID: *r.TransactionalID,
		Timeout:         time.Duration(r.TransactionTimeoutMillis) * time.Millisecond,
		Expected:        producerOf(r.ProducerID, r.ProducerEpoch),
		Principal:       c.client.Principal,
	}, func(a txn.Response) { p.resolve(responseFor(a)) })
	return p, nil
}

func authorizeInitProducerID(c *call, r *kmsg.InitProducerIDRequest) error {
	if r.TransactionalID != nil {
		return c.authorize(acl.Write, acl.OfTransactionalID(*r.TransactionalID))
	}
	if !c.s.o.Authorizer.AuthorizeIdempotentWrite(c.client) {
		return fmt.Errorf("%w, or Write on a topic", c.deny(acl.IdempotentWrite, acl.OfCluster()))
	}
	return nil
}
