package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// endBumpsEpoch is the first version in which every commit or abort bumps the producer epoch.
const endBumpsEpoch = 5

// EndTxn (key 26) commits or aborts a transaction.
//
// Behavior:
//   - The response is sent once the outcome is durable. The markers are written to the partitions
//     afterwards, even if the server crashes in between.
//   - A commit with scheduled records, cancellations or message IDs also waits for the markers of
//     the partitions that hold them. After a second it gets CONCURRENT_TRANSACTIONS, and clients
//     retry.
//   - A retry after a lost response succeeds under the same conditions and gets the same response.
//     Kafka returns CONCURRENT_TRANSACTIONS until all markers are written.
//
// Version notes:
//   - v2: PRODUCER_FENCED replaces INVALID_PRODUCER_EPOCH; v3: flexible
//   - v5: every transaction, even an empty one, bumps the epoch, and the response carries the new
//     epoch (KIP-890)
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
		p.resolve(out)
	})
	return p, nil
}

func authorizeEndTxn(c *call, r *kmsg.EndTxnRequest) error {
	return c.authorize(acl.Write, acl.OfTransactionalID(r.TransactionalID))
}
