package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/txn"
)

// AddOffsetsToTxn (key 25) announces that a transaction will commit offsets for a group.
//
// Behavior:
//   - The group's partition of the offsets topic is added to the transaction, as if by
//     AddPartitionsToTxn.
//   - Clients that use transaction version 2 skip this request, because TxnOffsetCommit adds the
//     partition implicitly.
//
// Version notes:
//   - v2: PRODUCER_FENCED replaces INVALID_PRODUCER_EPOCH; v3: flexible
func (s *Service) addOffsetsToTxn(c *call, r *kmsg.AddOffsetsToTxnRequest) (Reply, error) {
	p := newPromise(elementBytes)
	s.o.Transactions.AddPartitions(txn.PartitionsRequest{
		TransactionalID: r.TransactionalID,
		Producer:        producerOf(r.ProducerID, r.ProducerEpoch),
		Partitions:      []txn.TopicPartition{s.o.Transactions.GroupPartition(r.Group)},
	}, func(err error) {
		out := kmsg.NewPtrAddOffsetsToTxnResponse()
		out.Version = c.Version
		out.ErrorCode = c.txnCode(err, r.TransactionalID, c.Version >= addFenced, true)
		p.resolve(out)
	})
	return p, nil
}

func authorizeAddOffsetsToTxn(c *call, r *kmsg.AddOffsetsToTxnRequest) error {
	return c.authorizeTxnOffsets(r.TransactionalID, r.Group)
}
