package api

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/producers"
)

// The Produce versions that introduced changes to transactions.
const (
	produceAbortable = 11 // clients know TRANSACTION_ABORTABLE
	produceAdds      = 12 // partitions are added to the transaction implicitly (KIP-890)
)

// txnJoin collects the partitions of a transactional produce request that the coordinator must add
// or verify.
type txnJoin struct {
	producer txn.Producer
	unknown  []txn.TopicPartition // partitions on which the transaction is not open yet
	checks   []txnCheck           // one for each partition, in request order
}

// txnCheck holds the transactional preconditions for appending the batch of one partition.
type txnCheck struct {
	// guard protects against appending after the transaction's marker. It is set for old versions, in
	// which the producer epoch does not distinguish consecutive transactions.
	guard producers.TxnGuard
	// refusal is the error that kept the partition out of the transaction. It applies even if this
	// broker becomes leader before the append, because no marker would ever follow the batch.
	refusal error
}

func isTransactional(raw batch.Batch) bool {
	return len(raw) >= batch.HeaderBytes && raw.IsTransactional()
}

// authorizeTxnBatches checks the transactional ID of a request that has a transactional batch. The
// batches decide, because a client could otherwise avoid the check by omitting the ID.
func (c *call) authorizeTxnBatches(r *kmsg.ProduceRequest) error {
	if r.TransactionID == nil && !c.s.enforces() {
		return nil // The partition still rejects each transactional batch.
	}
	for i := range r.Topics {
		for k := range r.Topics[i].Partitions {
			if !isTransactional(r.Topics[i].Partitions[k].Records) {
				continue
			}
			if r.TransactionID == nil {
				return refuse(kerr.TransactionalIDAuthorizationFailed,
					"the request has a transactional batch but no transactional ID: set transactional.id")
			}
			return c.authorize(acl.Write, acl.OfTransactionalID(*r.TransactionID))
		}
	}
	return nil
}

// joinTxn ensures that the partitions of a transactional request belong to the transaction, and
// returns a txnCheck for each. It calls the coordinator at most once.
func (s *Service) joinTxn(c *call, image Image, r *kmsg.ProduceRequest) ([]txnCheck, error) {
	if r.TransactionID == nil {
		return nil, nil
	}
	j := txnJoin{producer: txn.NoProducer}
	for i := range r.Topics {
		t := &r.Topics[i]
		topic, err := writable(findTopic(image, c.Version >= produceTopicIDs, t.Topic, t.TopicID))
		if err == nil && !c.may(acl.Write, acl.OfTopic(topic.Name)) {
			err = c.deny(acl.Write, acl.OfTopic(topic.Name))
		}
		for k := range t.Partitions {
			var partition Partition
			check := txnCheck{refusal: err} // A denial stands even if Write is granted before the append.
			if err == nil {
				partition, check.refusal = s.o.Replicas.Partition(topic.ID, t.Partitions[k].Partition)
			}
			if partition != nil && c.Version < produceAdds {
				check.guard = partition.GuardTransaction()
			}
			j.checks = append(j.checks, check)
			raw := batch.Batch(t.Partitions[k].Records)
			if partition == nil || !isTransactional(raw) {
				continue
			}
			at := txn.TopicPartition{Topic: topic.Name, Partition: t.Partitions[k].Partition}
			if err := j.add(at, raw, partition); err != nil {
				return nil, err
			}
		}
	}
	if len(j.unknown) == 0 {
		return j.checks, nil
	}
	err := s.o.Transactions.VerifyOrAdd(c.ctx, txn.PartitionsRequest{
		TransactionalID: *r.TransactionID, Producer: j.producer, Partitions: j.unknown,
	}, c.Version >= produceAdds)
	return j.checks, joinError(err, c.Version)
}

func (j *txnJoin) add(at txn.TopicPartition, raw batch.Batch, partition Partition) error {
	p := txn.Producer{ID: raw.ProducerID(), Epoch: raw.ProducerEpoch()}
	if j.producer != txn.NoProducer && j.producer != p {
		return fmt.Errorf("%w: one transactional request contains batches of two producers",
			errInvalidRecord)
	}
	j.producer = p
	if !partition.InTransaction(p.ID, p.Epoch) {
		j.unknown = append(j.unknown, at)
	}
	return nil
}

// reportStaging returns the AppendOptions.BeforeStaging callback for one partition. The callback
// tells the coordinator that the transaction writes to the partition's staging log.
func (s *Service) reportStaging(
	c *call, transactionalID, topic string, index int32,
) func(batch.ProducerID, batch.ProducerEpoch) error {
	return func(id batch.ProducerID, epoch batch.ProducerEpoch) error {
		return joinError(s.o.Transactions.VerifyOrAdd(c.ctx, txn.PartitionsRequest{
			TransactionalID: transactionalID, Producer: txn.Producer{ID: id, Epoch: epoch},
			Partitions: []txn.TopicPartition{{Topic: topic, Partition: index}}, Stages: true,
		}, false), c.Version)
	}
}

// joinError converts a coordinator error to a code that clients handle in a Produce response.
// Transient errors become NOT_ENOUGH_REPLICAS, as in Kafka's ReplicaManager: clients then retry
// without refreshing their metadata, and old clients do not expect coordinator errors here.
func joinError(err error, version int16) error {
	as := func(e *kerr.Error) error { return fmt.Errorf("%w: %w", refuse(e, "not written"), err) }
	switch {
	case errors.Is(err, txn.ErrProducerFenced):
		return as(kerr.InvalidProducerEpoch)
	case errors.Is(err, txn.ErrNotInTransaction) && version < produceAbortable:
		return as(kerr.InvalidTxnState)
	case errors.Is(err, txn.ErrConcurrentTransactions) && version < produceAdds,
		errors.Is(err, groups.ErrCoordinatorLoading),
		errors.Is(err, groups.ErrCoordinatorNotAvailable):
		return as(kerr.NotEnoughReplicas)
	default:
		return err
	}
}
