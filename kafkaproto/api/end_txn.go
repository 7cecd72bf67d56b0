package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/txn"
)

// endBumpsEpoch is the first version in which the producer gets a new epoch with every end.
const endBumpsEpoch = 5

// EndTxn (key 26): commit or abort a transaction.
//
// Behavior:
//   - The answer comes when the decision is durable; the partitions get their markers after it,
//     also if the server crashes in between.
//   - A commit with scheduled records, cancellations or message ids also waits for the markers of
//     the partitions that hold them. After a second it gets CONCURRENT_TRANSACTIONS, and clients
//     retry.
//   - A request that is repeated because its answer got lost succeeds under the same conditions,
//     and says the same. Kafka has CONCURRENT_TRANSACTIONS for it until all markers are written.
//
// Version notes:
//   - v2: PRODUCER_FENCED, before that INVALID_PRODUCER_EPOCH; v3: flexible
//   - v5: the epoch rises with every end, also of a transaction without partitions, and the answer
//     has it (KIP-890)
func (s *Service) endTxn(c *call, r *kmsg.EndTxnRequest) (Reply, error) {
	p, id := newPromise(elementBytes), r.TransactionalID
	s.o.Transactions.End(txn.EndRequest{
		TransactionalID: r.TransactionalID,
		Producer:        producerOf(r.ProducerID, r.ProducerEpoch),
		Commit:          r.Commit,
		BumpEpoch:       c.Version >= endBumpsEpoch,
	}, func(a txn.Response) {
		out := kmsg.NewPtrEndTxnResponse()
		out.Version = c.Version
		out.ErrorCode = c.txnCode(a.Err, id, c.Version >= endFenced, true)
		out.ProducerID, out.ProducerEpoch = int64(a.Producer.ID), int16(a.Producer.Epoch)
		p.keep(out)
	})
	return p, nil
}
