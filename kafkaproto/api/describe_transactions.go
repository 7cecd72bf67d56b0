package api

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// DescribeTransactions (key 65) returns the state of transactional IDs.
//
// Behavior:
//   - While a transaction is completing, all its partitions are listed. Kafka omits the partitions
//     whose marker is already written.
func (s *Service) describeTransactions(
	c *call, r *kmsg.DescribeTransactionsRequest,
) (Reply, error) {
	return deferredReply(func(*Waiter) (kmsg.Response, error) {
		out := kmsg.NewPtrDescribeTransactionsResponse()
		out.Version = c.Version
		for _, id := range r.TransactionalIDs {
			var d txn.Description
			err := c.authorize(acl.Describe, acl.OfTransactionalID(id))
			if err == nil {
				d, err = s.o.Transactions.Describe(id)
			}
			t := describedTransaction(c, &d)
			t.TransactionalID, t.ErrorCode = id, c.codeOf(err, aboutTransaction(id))
			out.TransactionStates = append(out.TransactionStates, t)
		}
		return out, nil
	}), nil
}

func describedTransaction(
	c *call, d *txn.Description,
) kmsg.DescribeTransactionsResponseTransactionState {
	t := kmsg.NewDescribeTransactionsResponseTransactionState()
	if d.TransactionalID == "" {
		return t
	}
	t.State, t.TimeoutMillis = d.State.String(), int32(d.Timeout.Milliseconds())
	t.StartTimestamp = int64(d.StartedAt)
	t.ProducerID, t.ProducerEpoch = int64(d.Producer.ID), int16(d.Producer.Epoch)
	for _, tp := range d.Partitions { // sorted, so the partitions of a topic are adjacent
		if !c.mayDescribeTopic(tp.Topic) {
			continue
		}
		if n := len(t.Topics); n == 0 || t.Topics[n-1].Topic != tp.Topic {
			topic := kmsg.NewDescribeTransactionsResponseTransactionStateTopic()
			topic.Topic = tp.Topic
			t.Topics = append(t.Topics, topic)
		}
		topic := &t.Topics[len(t.Topics)-1]
		topic.Partitions = append(topic.Partitions, tp.Partition)
	}
	return t
}
