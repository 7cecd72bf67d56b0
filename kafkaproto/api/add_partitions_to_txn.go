package api

import (
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// addBatched is the first version with several transactions in one request.
const addBatched = 4

// AddPartitionsToTxn (key 24) adds partitions to a transaction before the producer writes to them.
//
// Behavior:
//   - The partitions of a transaction are added atomically. If one does not exist, the others get
//     OPERATION_NOT_ATTEMPTED. The response is sent once the change is durable.
//   - A broker that does not know a partition and cannot refresh its metadata returns
//     COORDINATOR_LOAD_IN_PROGRESS.
//   - While the producer's previous transaction is completing, the request waits for up to a
//     second. Kafka returns CONCURRENT_TRANSACTIONS immediately.
//   - Clients that use transaction version 2 skip this request, because Produce adds partitions
//     implicitly.
//
// Version notes:
//   - v2: PRODUCER_FENCED replaces INVALID_PRODUCER_EPOCH; v3: flexible
//   - v4: multiple transactions and verify-only mode, which Kafka uses between brokers
//   - v5: TRANSACTION_ABORTABLE replaces INVALID_TXN_STATE for a partition that is not in the
//     transaction
func (s *Service) addPartitionsToTxn(c *call, r *kmsg.AddPartitionsToTxnRequest) (Reply, error) {
	transactions := r.Transactions
	if c.Version < addBatched {
		transactions = []kmsg.AddPartitionsToTxnRequestTransaction{onlyTransaction(r)}
	}
	f := s.newFinder(c.ctx)
	all := make([]txnAddition, len(transactions))
	held := int64(elementBytes)
	for i := range all {
		all[i] = c.newAddition(&f, &transactions[i])
		held += elementBytes * int64(1+len(all[i].codes))
	}
	p := newPromise(held)
	var left atomic.Int32
	left.Store(int32(len(all)) + 1)
	done := func() {
		if left.Add(-1) == 0 {
			p.resolve(addPartitionsResponse(c.Version, all))
		}
	}
	for i := range all {
		s.addToTxn(c, &all[i], done)
	}
	done()
	return p, nil
}

func authorizeAddPartitionsToTxn(c *call, r *kmsg.AddPartitionsToTxnRequest) error {
	if c.Version >= addBatched {
		return c.authorize(acl.ClusterAction, acl.OfCluster())
	}
	return c.authorize(acl.Write, acl.OfTransactionalID(r.TransactionalID))
}

// txnAddition is one transaction of a request, with an error code for each of its partitions.
type txnAddition struct {
	transaction *kmsg.AddPartitionsToTxnRequestTransaction
	partitions  []txn.TopicPartition
	codes       []int16
	refused     bool // validation failed, so the coordinator is not called
}

// onlyTransaction converts the single transaction of a pre-v4 request to the batched form.
func onlyTransaction(
	r *kmsg.AddPartitionsToTxnRequest,
) kmsg.AddPartitionsToTxnRequestTransaction {
	t := kmsg.NewAddPartitionsToTxnRequestTransaction()
	t.TransactionalID, t.ProducerID, t.ProducerEpoch = r.TransactionalID, r.ProducerID, r.ProducerEpoch
	for _, topic := range r.Topics {
		t.Topics = append(t.Topics, kmsg.AddPartitionsToTxnRequestTransactionTopic{
			Topic: topic.Topic, Partitions: topic.Partitions,
		})
	}
	return t
}

// newAddition checks that each partition of t exists and is writable by clients.
func (c *call) newAddition(
	f *topicFinder, t *kmsg.AddPartitionsToTxnRequestTransaction,
) txnAddition {
	a := txnAddition{transaction: t}
	for _, topic := range t.Topics {
		last := lastIndex(topic.Partitions, identity)
		var found *metadata.Topic
		var err error
		if c.Version < addBatched { // Later versions need ClusterAction instead.
			err = c.authorize(acl.Write, acl.OfTopic(topic.Topic))
		}
		if err == nil {
			found, err = writable(f.findAtCoordinator(false, topic.Topic, [16]byte{}, last))
		}
		for _, index := range topic.Partitions {
			at := aboutPartition(topic.Topic, [16]byte{}, index)
			code := c.codeOf(err, at)
			if err == nil && (index < 0 || int(index) >= len(found.Partitions)) {
				code = c.codeOf(errUnknownTopic, at)
			}
			a.refused = a.refused || code != 0
			a.partitions = append(a.partitions, txn.TopicPartition{Topic: topic.Topic, Partition: index})
			a.codes = append(a.codes, code)
		}
	}
	if a.refused {
		for i, code := range a.codes {
			if code == 0 {
				a.codes[i] = kerr.OperationNotAttempted.Code
			}
		}
	}
	return a
}

// addToTxn passes a to the coordinator and calls done once a.codes holds the result.
func (s *Service) addToTxn(c *call, a *txnAddition, done func()) {
	code := func(err error) int16 {
		return c.txnCode(err, a.transaction.TransactionalID, c.Version >= addFenced,
			c.Version >= addAbortable)
	}
	r := txn.PartitionsRequest{
		TransactionalID: a.transaction.TransactionalID, Partitions: a.partitions,
		Producer: producerOf(a.transaction.ProducerID, a.transaction.ProducerEpoch),
	}
	switch {
	case a.refused:
		done()
	case a.transaction.VerifyOnly:
		for i, err := range s.o.Transactions.Verify(r) {
			a.codes[i] = code(err)
		}
		done()
	default:
		s.o.Transactions.AddPartitions(r, func(err error) {
			for i := range a.codes {
				a.codes[i] = code(err)
			}
			done()
		})
	}
}

// addPartitionsResponse builds the response in the layout of the given version.
func addPartitionsResponse(version int16, all []txnAddition) kmsg.Response {
	out := kmsg.NewPtrAddPartitionsToTxnResponse()
	out.Version = version
	for i := range all {
		t := kmsg.NewAddPartitionsToTxnResponseTransaction()
		t.TransactionalID = all[i].transaction.TransactionalID
		codes := all[i].codes
		for _, topic := range all[i].transaction.Topics {
			n := len(topic.Partitions)
			if version < addBatched {
				out.Topics = append(out.Topics, addedTopic(topic, codes[:n]))
			} else {
				t.Topics = append(t.Topics, addedTopicBatched(topic, codes[:n]))
			}
			codes = codes[n:]
		}
		if version >= addBatched {
			out.Transactions = append(out.Transactions, t)
		}
	}
	return out
}

func addedTopic(
	t kmsg.AddPartitionsToTxnRequestTransactionTopic, codes []int16,
) kmsg.AddPartitionsToTxnResponseTopic {
	out := kmsg.NewAddPartitionsToTxnResponseTopic()
	out.Topic = t.Topic
	for i, index := range t.Partitions {
		p := kmsg.NewAddPartitionsToTxnResponseTopicPartition()
		p.Partition, p.ErrorCode = index, codes[i]
		out.Partitions = append(out.Partitions, p)
	}
	return out
}

func addedTopicBatched(
	t kmsg.AddPartitionsToTxnRequestTransactionTopic, codes []int16,
) kmsg.AddPartitionsToTxnResponseTransactionTopic {
	out := kmsg.NewAddPartitionsToTxnResponseTransactionTopic()
	out.Topic = t.Topic
	for i, index := range t.Partitions {
		p := kmsg.NewAddPartitionsToTxnResponseTransactionTopicPartition()
		p.Partition, p.ErrorCode = index, codes[i]
		out.Partitions = append(out.Partitions, p)
	}
	return out
}
