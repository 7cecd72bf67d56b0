package api

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/batch"
)

// First versions of TxnOffsetCommit in which something changed.
const (
	txnCommitLoading       = 2 // clients know COORDINATOR_LOAD_IN_PROGRESS
	txnCommitAbortable     = 4 // clients know TRANSACTION_ABORTABLE
	txnCommitAdds          = 5 // the group need not be added to the transaction before (KIP-890)
	txnCommitTopicIDs      = 6
	txnCommitGroupNotFound = 6 // clients know GROUP_ID_NOT_FOUND
)

// TxnOffsetCommit (key 28): store offsets of a group in a transaction. They count once it is
// committed; the answer comes when they are durable.
//
// Behavior:
//   - The group's partition of the offsets topic has to be in the transaction: by AddOffsetsToTxn,
//     or, from version 5 on, by this request.
//   - Topics and partitions that do not exist get UNKNOWN_TOPIC_OR_PARTITION (topics that are named
//     by id UNKNOWN_TOPIC_ID); the others are committed.
//
// Version notes:
//   - v2: leader epoch; v3: flexible, and who the member is, which is checked
//   - v4: TRANSACTION_ABORTABLE, before that INVALID_TXN_STATE; v6: topic ids, GROUP_ID_NOT_FOUND
func (s *Service) txnOffsetCommit(c *call, r *kmsg.TxnOffsetCommitRequest) (Reply, error) {
	in := groups.TxnCommitRequest{
		GroupID: r.Group, MemberID: r.MemberID, Generation: r.Generation, InstanceID: r.InstanceID,
		CanTellGroupNotFound: c.Version >= txnCommitGroupNotFound,
		ProducerID:           batch.ProducerID(r.ProducerID),
		ProducerEpoch:        batch.ProducerEpoch(r.ProducerEpoch),
	}
	out := kmsg.NewPtrTxnOffsetCommitResponse()
	out.Version = c.Version
	all := s.newCommit(c, c.Version >= txnCommitTopicIDs)
	for i := range r.Topics {
		t, to := &r.Topics[i], kmsg.NewTxnOffsetCommitResponseTopic()
		to.Topic, to.TopicID = t.Topic, t.TopicID
		to.Partitions = make([]kmsg.TxnOffsetCommitResponseTopicPartition, len(t.Partitions))
		all.addTopic(t.Topic, t.TopicID, lastIndex(t.Partitions,
			func(p *kmsg.TxnOffsetCommitRequestTopicPartition) int32 { return p.Partition }))
		for j := range t.Partitions {
			p := &t.Partitions[j]
			to.Partitions[j].Partition = p.Partition
			all.addPartition(groups.CommitPartition{
				Partition: p.Partition, Offset: p.Offset, LeaderEpoch: p.LeaderEpoch,
				Metadata: orEmpty(p.Metadata),
			}, &to.Partitions[j].ErrorCode)
		}
		out.Topics = append(out.Topics, to)
	}
	in.Topics = all.known
	codes, held := all.codes, all.held
	if len(codes) == 0 {
		return ready{out, held}, nil
	}
	if err := s.joinWithGroup(c, r, &in); err != nil {
		codes.fillAll(c.traced(txnCommitCode(err, c.Version), err, aboutGroup(r.Group)))
		return ready{out, held}, nil
	}
	p := newPromise(held)
	s.o.Groups.CommitInTransaction(in, func(a groups.CommitResponse) {
		codes.fill(c, a)
		if a.Err != nil {
			codes.fillAll(c.traced(txnCommitCode(a.Err, c.Version), a.Err, aboutGroup(in.GroupID)))
		}
		p.keep(out)
	})
	return p, nil
}

// joinWithGroup makes sure that the group's partition is in the transaction, after it has taken a
// guard for it where the producer's epoch does not tell its transactions apart.
func (s *Service) joinWithGroup(
	c *call, r *kmsg.TxnOffsetCommitRequest, in *groups.TxnCommitRequest,
) error {
	at := s.o.Transactions.GroupPartition(r.Group)
	if topic := s.o.Replicas.Image().Topic(at.Topic); topic != nil && c.Version < txnCommitAdds {
		if partition, err := s.o.Replicas.Partition(topic.ID, at.Partition); err == nil {
			in.Guard = partition.GuardTransaction()
		} else if s.o.Cluster != nil { // It may lead by the time of the commit, which needs the guard.
			return groups.ErrNotCoordinator
		}
	}
	return s.o.Transactions.Enter(c.ctx, txn.PartitionsRequest{
		TransactionalID: r.TransactionalID, Producer: producerOf(r.ProducerID, r.ProducerEpoch),
		Partitions: []txn.TopicPartition{at},
	}, c.Version >= txnCommitAdds)
}

// txnCommitCode is the code of an error for clients of that version. PRODUCER_FENCED is
// INVALID_PRODUCER_EPOCH here, as in Kafka; old clients stumble over a coordinator that loads
// (KAFKA-7296). Offsets for which there is no memory end the transaction and not the producer, if
// its client knows the difference.
func txnCommitCode(err error, version int16) int16 {
	switch {
	case errors.Is(err, groups.ErrCoordinatorLoading) && version < txnCommitLoading:
		return kerr.CoordinatorNotAvailable.Code
	case errors.Is(err, groups.ErrCommitTooLarge) && version >= txnCommitAbortable:
		return kerr.TransactionAbortable.Code
	}
	return txnCode(err, false, version >= txnCommitAbortable)
}
