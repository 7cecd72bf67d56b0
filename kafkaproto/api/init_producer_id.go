package api

import (
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/replication/cluster"
)

// InitProducerId (key 22): a producer id, for idempotent producing or for a transactional id.
//
// Behavior:
//   - Without a transactional id every call gets a new id with epoch 0, whatever id and epoch the
//     producer had, as in Kafka.
//   - With one, the producer takes it over: whoever had it is fenced, and what it had open is
//     aborted. Kafka answers CONCURRENT_TRANSACTIONS until that is over; here the answer waits for
//     it, up to a second.
//   - Two-phase commit (KIP-939, version 6) is not served.
//
// Version notes:
//   - v2: flexible; v3: the producer's current id and epoch, both or neither
//   - v4: PRODUCER_FENCED, before that INVALID_PRODUCER_EPOCH
func (s *Service) initProducerID(c *call, r *kmsg.InitProducerIDRequest) (Reply, error) {
	id := orEmpty(r.TransactionalID)
	answer := func(a txn.Response) kmsg.Response {
		out := kmsg.NewPtrInitProducerIDResponse()
		out.Version = c.Version
		out.ErrorCode = c.txnCode(a.Err, id, c.Version >= initFenced, true)
		out.ProducerID, out.ProducerEpoch = int64(a.Producer.ID), int16(a.Producer.Epoch)
		return out
	}
	if (r.ProducerID == -1) != (r.ProducerEpoch == -1) {
		err := fmt.Errorf("%w: producer id and epoch go together", errInvalidRequest)
		return ready{Response: answer(txn.Response{Producer: txn.NoProducer, Err: err})}, nil
	}
	if r.TransactionalID == nil {
		return inTurn(func(*Waiter) (kmsg.Response, error) {
			id, err := s.o.Replicas.NextProducerID()
			if errors.Is(err, cluster.ErrNoMajority) { // Older clients give up after a timeout.
				err = notYet(err)
			}
			if err != nil {
				return answer(txn.Response{Producer: txn.NoProducer, Err: err}), nil
			}
			return answer(txn.Response{Producer: txn.Producer{ID: id}}), nil
		}), nil
	}
	p := newPromise(elementBytes)
	s.o.Transactions.Init(txn.InitRequest{
		TransactionalID: *r.TransactionalID,
		Timeout:         time.Duration(r.TransactionTimeoutMillis) * time.Millisecond,
		Expected:        producerOf(r.ProducerID, r.ProducerEpoch),
	}, func(a txn.Response) { p.keep(answer(a)) })
	return p, nil
}
