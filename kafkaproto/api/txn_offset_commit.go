package api

import (
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/batch"
)

// The TxnOffsetCommit versions that introduced each change.
const (
	txnCommitLoading       = 2 // clients know COORDINATOR_LOAD_IN_PROGRESS
	txnCommitAbortable     = 4 // clients know TRANSACTION_ABORTABLE
	txnCommitAdds          = 5 // the group is added to the transaction implicitly (KIP-890)
	txnCommitTopicIDs      = 6
	txnCommitGroupNotFound = 6 // clients know GROUP_ID_NOT_FOUND
)

// TxnOffsetCommit (key 28) stores a group's offsets as part of a transaction. The response is sent
// once they are durable, and they take effect when the transaction commits.
//
// Behavior:
//   - The group's partition of the offsets topic must be in the transaction. AddOffsetsToTxn adds
//     it; from version 5, this request does.
//   - Unknown topics and partitions get UNKNOWN_TOPIC_OR_PARTITION, or UNKNOWN_TOPIC_ID if
//     identified by ID. The other offsets are committed.
//
// Version notes:
//   - v2: leader epoch; v3: flexible, and the member's identity, which is validated
//   - v4: TRANSACTION_ABORTABLE replaces INVALID_TXN_STATE; v6: topic IDs, GROUP_ID_NOT_FOUND
func (s *Service) txnOffsetCommit(c *call, r *kmsg.TxnOffsetCommitRequest) (Reply, error) {
	in := groups.TxnCommitRequest{
		GroupID: r.Group, MemberID: r.MemberID, Generation: r.Generation, InstanceID: r.InstanceID,
		SupportsGroupNotFound: c.Version >= txnCommitGroupNotFound,
		ProducerID:            batch.ProducerID(r.ProducerID),
		ProducerEpoch:         batch.ProducerEpoch(r.ProducerEpoch),
		Principal:             c.client.Principal,
	}
	out := kmsg.NewPtrTxnOffsetCommitResponse()
	out.Version = c.Version
	all := s.newCommitBuilder(c, c.Version >= txnCommitTopicIDs)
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
	if err := s.joinGroupPartition(c, r, &in); err != nil {
		codes.fillAll(c.logError(txnCommitCode(err, c.Version), err, aboutGroup(r.Group)))
		return ready{out, held}, nil
	}
	p := newPromise(held)
	s.o.Groups.CommitInTransaction(in, func(a groups.CommitResponse) {
		codes.fill(c, a)
		c.auditCommit("offsets set from outside the group in a transaction",
			in.GroupID, in.MemberID, in.Topics, a)
		if a.Err != nil {
			codes.fillAll(c.logError(txnCommitCode(a.Err, c.Version), a.Err, aboutGroup(in.GroupID)))
		}
		p.resolve(out)
	})
	return p, nil
}

func authorizeTxnOffsetCommit(c *call, r *kmsg.TxnOffsetCommitRequest) error {
	return c.authorizeTxnOffsets(r.TransactionalID, r.Group)
}

// joinGroupPartition ensures that the group's offsets partition is in the transaction. In old
// versions the producer epoch does not distinguish consecutive transactions, so it first takes a
// guard that keeps the offsets from being written after the transaction's marker.
func (s *Service) joinGroupPartition(
	c *call, r *kmsg.TxnOffsetCommitRequest, in *groups.TxnCommitRequest,
) error {
	at := s.o.Transactions.GroupPartition(r.Group)
	if topic := s.o.Replicas.Image().Topic(at.Topic); topic != nil && c.Version < txnCommitAdds {
		if partition, err := s.o.Replicas.Partition(topic.ID, at.Partition); err == nil {
			in.Guard = partition.GuardTransaction()
		} else if s.o.Cluster != nil { // This broker could become leader and commit unguarded.
			return groups.ErrNotCoordinator
		}
	}
	return s.o.Transactions.VerifyOrAdd(c.ctx, txn.PartitionsRequest{
		TransactionalID: r.TransactionalID, Producer: producerOf(r.ProducerID, r.ProducerEpoch),
		Partitions: []txn.TopicPartition{at},
	}, c.Version >= txnCommitAdds)
}

// txnCommitCode returns the error code for err in the given version. PRODUCER_FENCED always becomes
// INVALID_PRODUCER_EPOCH, as in Kafka. Old clients cannot handle COORDINATOR_LOAD_IN_PROGRESS
// (KAFKA-7296). A commit that exceeds the memory limit aborts the transaction instead of failing
// the producer, if the client supports that.
func txnCommitCode(err error, version int16) int16 {
	switch {
	case errors.Is(err, groups.ErrCoordinatorLoading) && version < txnCommitLoading:
		return kerr.CoordinatorNotAvailable.Code
	case errors.Is(err, groups.ErrCommitTooLarge) && version >= txnCommitAbortable:
		return kerr.TransactionAbortable.Code
	}
	return txnCode(err, false, version >= txnCommitAbortable)
}
