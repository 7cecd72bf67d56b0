package groups

import (
	"errors"
	"math"

	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/log/batch"
)

// openOffsets are the durable offsets that transactions have committed and that do not count yet,
// because the transactions have not ended. The rules are those of Kafka's OffsetMetadataManager.
type openOffsets struct {
	byProducer map[batch.ProducerID]map[topicPartition]openOffset
	// opening counts, per key, commits in transactions whose outcome on the disk is not known.
	opening map[topicPartition]int
	// written counts the offsets that were ever kept here.
	written uint64
}

type openOffset struct {
	committed
	// number is their order in the log: of two offsets for one partition the later record counts,
	// whichever transaction ends first.
	number uint64
}

// has says whether the offset of the key may still change by the end of a transaction.
func (o *openOffsets) has(k topicPartition) bool {
	if o.opening[k] > 0 {
		return true
	}
	for _, held := range o.byProducer {
		if _, ok := held[k]; ok {
			return true
		}
	}
	return false
}

// hold keeps the offset of a transaction until that ends.
func (o *offsets) hold(id batch.ProducerID, k topicPartition, c committed) {
	held := o.open.byProducer[id]
	if held == nil {
		if o.open.byProducer == nil {
			o.open.byProducer = make(map[batch.ProducerID]map[topicPartition]openOffset)
		}
		held = make(map[topicPartition]openOffset)
		o.open.byProducer[id] = held
	}
	old, known := held[k]
	if !known {
		o.count++
	}
	o.kept += int64(len(c.metadata) - len(old.metadata))
	o.open.written++
	held[k] = openOffset{c, o.open.written}
}

// end ends the transaction of a producer: its offsets count from now on, or are gone.
func (o *offsets) end(id batch.ProducerID, commit bool) {
	held := o.open.byProducer[id]
	delete(o.open.byProducer, id)
	o.count -= len(held)
	for k, c := range held {
		o.kept -= int64(len(c.metadata))
		if commit {
			o.supersede(k, c.number)
			o.put(k, c.committed)
		}
	}
}

// everything is a number above that of every open offset.
const everything = math.MaxUint64

// supersede drops the open offsets of a key that came before a record that counts.
func (o *offsets) supersede(k topicPartition, before uint64) {
	for id, held := range o.open.byProducer {
		c, ok := held[k]
		if !ok || c.number >= before {
			continue
		}
		delete(held, k)
		o.count--
		o.kept -= int64(len(c.metadata))
		if len(held) == 0 {
			delete(o.open.byProducer, id)
		}
	}
}

// checkTxnCommit decides whether the sender may commit in a transaction (ClassicGroup.java,
// validateOffsetCommit). Clients before version 3 do not say who they are, and are let in; the
// state of a rebalance does not matter, as the generation says enough.
func (g *group) checkTxnCommit(r *TxnCommitRequest) error {
	isAnonymous := r.Generation < 0 && r.MemberID == "" && r.InstanceID == nil
	switch {
	case g.state == Dead:
		return ErrCoordinatorNotAvailable
	case g.shares != nil:
		return g.errIsShareGroup()
	case isAnonymous:
		return nil
	case g.consumers != nil:
		err := g.consumers.CheckCommit(&consumer.Commit{
			MemberID: r.MemberID, Epoch: r.Generation, InstanceID: r.InstanceID,
			Partitions: partitionsOf(r.Topics),
		})
		if errors.Is(err, ErrStaleMemberEpoch) && !r.CanTellGroupNotFound {
			return ErrIllegalGeneration // what older clients know in transactions
		}
		return err
	case r.Generation < 0 && g.state == Empty:
		return nil
	}
	if _, err := g.check(r.MemberID, r.InstanceID); err != nil {
		return err
	}
	if r.Generation != g.generation {
		return ErrIllegalGeneration
	}
	return nil
}
