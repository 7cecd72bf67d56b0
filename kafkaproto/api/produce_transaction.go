package api

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/producers"
)

// First versions of Produce in which something changed for transactions.
const (
	produceAbortable = 11 // clients know TRANSACTION_ABORTABLE
	produceAdds      = 12 // partitions need not be added to the transaction before (KIP-890)
)

// joining is a transactional request on its way into its transaction.
type joining struct {
	producer txn.Producer
	unknown  []txn.TopicPartition // partitions that do not know of the transaction yet
	passes   []pass               // for the partitions of the request, in its order
}

// pass is what the batch for one partition needs in order to be appended.
type pass struct {
	// guard is taken if the producer's epoch does not tell its transactions apart.
	guard producers.TxnGuard
	// refusal says why the partition was left out of the transaction. It holds even if this broker
	// begins to lead before the append: no marker would ever follow the batch.
	refusal error
}

// join makes sure that the partitions of a request with a transactional id are in the transaction,
// and returns their passes. One question to the coordinator covers them all.
func (s *Service) join(c *call, image Image, r *kmsg.ProduceRequest) ([]pass, error) {
	if r.TransactionID == nil {
		return nil, nil
	}
	j := joining{producer: txn.NoProducer}
	for i := range r.Topics {
		t := &r.Topics[i]
		topic, err := writableTopic(image, c.Version >= produceTopicIDs, t.Topic, t.TopicID)
		for k := range t.Partitions {
			var partition Partition
			var one pass
			if err == nil { // what is wrong is told when the batch is appended
				partition, one.refusal = s.o.Replicas.Partition(topic.ID, t.Partitions[k].Partition)
			}
			if partition != nil && c.Version < produceAdds {
				one.guard = partition.GuardTransaction()
			}
			j.passes = append(j.passes, one)
			raw := batch.Batch(t.Partitions[k].Records)
			if partition == nil || len(raw) < batch.HeaderBytes || !raw.IsTransactional() {
				continue
			}
			at := txn.TopicPartition{Topic: topic.Name, Partition: t.Partitions[k].Partition}
			if err := j.add(at, raw, partition); err != nil {
				return nil, err
			}
		}
	}
	if len(j.unknown) == 0 {
		return j.passes, nil
	}
	err := s.o.Transactions.Enter(c.ctx, txn.PartitionsRequest{
		TransactionalID: *r.TransactionID, Producer: j.producer, Partitions: j.unknown,
	}, c.Version >= produceAdds)
	return j.passes, joinError(err, c.Version)
}

func (j *joining) add(at txn.TopicPartition, raw batch.Batch, partition Partition) error {
	p := txn.Producer{ID: raw.ProducerID(), Epoch: raw.ProducerEpoch()}
	if j.producer != txn.NoProducer && j.producer != p {
		return fmt.Errorf("%w: batches of two producers with one transactional id", errInvalidRecord)
	}
	j.producer = p
	if !partition.InTransaction(p.ID, p.Epoch) {
		j.unknown = append(j.unknown, at)
	}
	return nil
}

// reportStaging returns the AppendOptions.BeforeStaging of one partition.
func (s *Service) reportStaging(
	c *call, transactionalID, topic string, index int32,
) func(batch.ProducerID, batch.ProducerEpoch) error {
	return func(id batch.ProducerID, epoch batch.ProducerEpoch) error {
		return joinError(s.o.Transactions.Enter(c.ctx, txn.PartitionsRequest{
			TransactionalID: transactionalID, Producer: txn.Producer{ID: id, Epoch: epoch},
			Partitions: []txn.TopicPartition{{Topic: topic, Partition: index}}, Stages: true,
		}, false), c.Version)
	}
}

// joinError is what a client makes the best of when it gets it for a batch. What passes is
// NOT_ENOUGH_REPLICAS: clients repeat the batch then, without asking for metadata first, and old
// ones do not expect errors of a coordinator here (Kafka's ReplicaManager).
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
