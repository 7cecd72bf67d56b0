package api

import (
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/txn"
)

// addBatched is the first version with several transactions in one request.
const addBatched = 4

// AddPartitionsToTxn (key 24): put partitions into a transaction before writing to them.
//
// Behavior:
//   - All partitions of a transaction are added or none: with one that does not exist, the others
//     get OPERATION_NOT_ATTEMPTED. The answer comes when that is durable. A broker that cannot ask
//     the others whether a partition is new says COORDINATOR_LOAD_IN_PROGRESS.
//   - While the producer's last transaction is being ended, the answer waits, up to a second; Kafka
//     says CONCURRENT_TRANSACTIONS at once.
//   - A client that knows transaction version 2 does without: Produce adds partitions.
//
// Version notes:
//   - v2: PRODUCER_FENCED, before that INVALID_PRODUCER_EPOCH; v3: flexible
//   - v4: many transactions, some only to be verified; Kafka's brokers ask each other that way
//   - v5: TRANSACTION_ABORTABLE for a partition that is not in the transaction, before that
//     INVALID_TXN_STATE
func (s *Service) addPartitionsToTxn(c *call, r *kmsg.AddPartitionsToTxnRequest) (Reply, error) {
	transactions := r.Transactions
	if c.Version < addBatched {
		transactions = []kmsg.AddPartitionsToTxnRequestTransaction{onlyTransaction(r)}
	}
	f := s.newFinder(c.ctx)
	all := make([]addition, len(transactions))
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
			p.keep(added(c.Version, all))
		}
	}
	for i := range all {
		s.add(c, &all[i], done)
	}
	done()
	return p, nil
}

// addition is one transaction of a request, with a code for each of its partitions.
type addition struct {
	transaction *kmsg.AddPartitionsToTxnRequestTransaction
	partitions  []txn.TopicPartition
	codes       []int16
	refused     bool // nothing is asked of the coordinator
}

// onlyTransaction is the one that a request of an old version speaks of.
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

// newAddition judges which partitions a client can write to.
func (c *call) newAddition(
	f *finder, t *kmsg.AddPartitionsToTxnRequestTransaction,
) addition {
	a := addition{transaction: t}
	for _, topic := range t.Topics {
		last := lastIndex(topic.Partitions, itself)
		found, err := f.findAtCoordinator(false, topic.Topic, [16]byte{}, last)
		if err == nil {
			found, err = writableTopic(f.image, false, topic.Topic, [16]byte{})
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

// add asks the coordinator, and calls done when it has answered.
func (s *Service) add(c *call, a *addition, done func()) {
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

// added is the answer in the shape of its version.
func added(version int16, all []addition) kmsg.Response {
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
				t.Topics = append(t.Topics, addedTopicOfMany(topic, codes[:n]))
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

func addedTopicOfMany(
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
