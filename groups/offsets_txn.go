package groups

import (
	"errors"
	"math"

	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/log/batch"
)

// openOffsets holds the offsets of open transactions. They are durable, but take effect only when
// their transaction commits. The rules follow Kafka's OffsetMetadataManager.
type openOffsets struct {
	byProducer map[batch.ProducerID]map[topicPartition]openOffset
	// inFlight counts the transactional commits of each key whose writes have not completed.
	inFlight map[topicPartition]int
	// written is the last openOffset.number assigned.
	written uint64
}

type openOffset struct {
	committed
	// number gives the order of the records in the log. Of two offsets for a partition, the later
	// record wins, whichever transaction ends first.
	number uint64
}

// has reports whether an open transaction may still change the offset of k.
func (o *openOffsets) has(k topicPartition) bool {
	if o.inFlight[k] > 0 {
		return true
	}
	for _, held := range o.byProducer {
		if _, ok := held[k]; ok {
			return true
		}
	}
	return false
}

// addOpen keeps a transactional offset until its transaction ends.
func (o *offsets) addOpen(id batch.ProducerID, k topicPartition, c committed) {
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

// end applies a producer's open offsets on a commit, or discards them on an abort.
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

// afterAllOpen is larger than every openOffset.number.
const afterAllOpen = math.MaxUint64

// supersede drops the open offsets of k whose number is below before, because a later record has
// taken effect.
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

// checkTxnCommit validates the sender of a TxnOffsetCommit (validateOffsetCommit in Kafka's
// ClassicGroup.java). Requests before version 3 carry no member ID and are accepted. The rebalance
// state is not checked, because the generation check suffices.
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
		if errors.Is(err, ErrStaleMemberEpoch) && !r.SupportsGroupNotFound {
			return ErrIllegalGeneration // older clients expect this error in transactions
		}
		return err
	case r.Generation < 0 && g.state == Empty:
		return nil
	}
	if _, err := g.validateMember(r.MemberID, r.InstanceID); err != nil {
		return err
	}
	if r.Generation != g.generation {
		return ErrIllegalGeneration
	}
	return nil
}
