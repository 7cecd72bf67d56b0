package groups

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/log/batch"
)

// TxnCommitRequest is a TxnOffsetCommit request. Its offsets take effect when the transaction
// commits.
type TxnCommitRequest struct {
	GroupID, MemberID string
	// Generation is -1 before version 3, which does not identify the member.
	Generation int32
	InstanceID *string
	// SupportsGroupNotFound is as in CommitRequest (version 6 and later). Such clients also know
	// ErrStaleMemberEpoch.
	SupportsGroupNotFound bool

	ProducerID    batch.ProducerID
	ProducerEpoch batch.ProducerEpoch
	// Guard is passed to the log with the offsets. It lets the log reject them if the transaction has
	// ended since the caller verified that it includes the group's partition.
	Guard     any
	Topics    []CommitTopic
	Principal string // as in CommitRequest
}

// plain converts the request to a non-transactional CommitRequest.
func (r *TxnCommitRequest) plain() *CommitRequest {
	return &CommitRequest{
		GroupID: r.GroupID, MemberID: r.MemberID, Generation: r.Generation, InstanceID: r.InstanceID,
		RetentionMs: -1, SupportsGroupNotFound: r.SupportsGroupNotFound, Topics: r.Topics,
	}
}

// Marker ends the transaction of a producer in one partition of the offsets topic.
type Marker struct {
	ProducerID       batch.ProducerID
	ProducerEpoch    batch.ProducerEpoch
	CoordinatorEpoch int32
	Commit           bool
	RaisesEpoch      bool // reject the marker unless it raises the producer's epoch
}

// CommitInTransaction stores offsets in a transaction, and replies when they are durable. Until
// EndTransaction, Fetch returns the previous offsets, or ErrUnstableOffset with RequireStable. The
// caller must verify that the transaction is open and includes the group's partition (see
// PartitionFor). The response wraps any error from the log.
func (c *Coordinator) CommitInTransaction(r TxnCommitRequest, reply func(CommitResponse)) {
	plain := r.plain()
	if err := c.updateAs(r.Principal, r.GroupID, func(fx *effects, g *group) (err error) {
		if g == nil {
			if g, err = c.createForCommit(fx, plain); err != nil {
				return err
			}
		}
		if err := g.checkTxnCommit(&r); err != nil {
			return err
		}
		txn := &txnCommit{r: &r, open: c.open[c.PartitionFor(r.GroupID)]}
		return g.storeCommit(fx, plain, txn, reply)
	}); err != nil {
		reply(commitResponse(plain, err))
	}
}

// txnCommit is the transactional context of storeCommit.
type txnCommit struct {
	r    *TxnCommitRequest
	open openTransactions
}

// EndTransaction writes a marker to a partition of the offsets topic. When the marker is durable,
// it applies or discards the transaction's offsets and calls done. The marker is written even if no
// transaction is open, because it fences delayed writes.
func (c *Coordinator) EndTransaction(partition int32, m Marker, done func(error)) {
	if partition < 0 || partition >= c.o.Partitions {
		done(
			fmt.Errorf("partition %d of the offsets topic does not exist; the topic has %d partitions: %w",
				partition, c.o.Partitions, ErrCoordinatorNotAvailable))
		return
	}
	if err := c.run.Shard(partition).Update(func(fx *effects) error {
		fx.Store(coordinator.Write{
			Append: inTransaction(func(log TxnOffsetsLog) (coordinator.Pending, error) {
				return log.EndTransaction(m)
			}),
			OnComplete: func(fx *effects, err error) {
				if err == nil {
					c.open[partition].end(&m, c.run.Find, func(g *group) { fx.Touch(g) })
				}
				fx.Respond(func() { done(err) })
			},
		})
		return nil
	}); err != nil {
		done(err)
	}
}

// inTransaction adapts a write that needs a TxnOffsetsLog for use as coordinator.Write.Append.
func inTransaction(
	write func(log TxnOffsetsLog) (coordinator.Pending, error),
) func(coordinator.Log) (coordinator.Pending, error) {
	return func(log coordinator.Log) (coordinator.Pending, error) {
		txnLog, ok := log.(TxnOffsetsLog)
		if !ok {
			return nil, errors.New("the offsets log does not support transactions")
		}
		return write(txnLog)
	}
}

// openTransactions maps each producer to the groups of a shard in which its open transaction has
// written offsets. A listed group may have dropped those offsets since.
type openTransactions map[batch.ProducerID]map[string]struct{}

func (t openTransactions) add(id batch.ProducerID, groupID string) {
	if t[id] == nil {
		t[id] = make(map[string]struct{})
	}
	t[id][groupID] = struct{}{}
}

// end applies a marker to all groups in the transaction, and calls changed for each.
func (t openTransactions) end(m *Marker, find func(id string) *group, changed func(g *group)) {
	for groupID := range t[m.ProducerID] {
		if g := find(groupID); g != nil {
			g.offsets.end(m.ProducerID, m.Commit)
			changed(g)
		}
	}
	delete(t, m.ProducerID)
}
