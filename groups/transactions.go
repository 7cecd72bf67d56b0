package groups

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/log/batch"
)

// TxnCommitRequest stores offsets in the transaction of a producer (TxnOffsetCommit). They count
// once the transaction is committed.
type TxnCommitRequest struct {
	GroupID, MemberID string
	// Generation is -1 for clients that do not say who they are (before version 3).
	Generation int32
	InstanceID *string
	// CanTellGroupNotFound is as in CommitRequest (version 6 and later). Such clients also know
	// ErrStaleMemberEpoch.
	CanTellGroupNotFound bool

	ProducerID    batch.ProducerID
	ProducerEpoch batch.ProducerEpoch
	// Guard is handed to the log with the offsets. It may keep them from beginning a transaction
	// that has ended since the caller made sure that the group's partition is in it.
	Guard  any
	Topics []CommitTopic
}

// plain is the request without its transaction.
func (r *TxnCommitRequest) plain() *CommitRequest {
	return &CommitRequest{
		GroupID: r.GroupID, MemberID: r.MemberID, Generation: r.Generation, InstanceID: r.InstanceID,
		RetentionMs: -1, CanTellGroupNotFound: r.CanTellGroupNotFound, Topics: r.Topics,
	}
}

// Marker ends the transaction of a producer in one partition of the offsets topic.
type Marker struct {
	ProducerID       batch.ProducerID
	ProducerEpoch    batch.ProducerEpoch
	CoordinatorEpoch int32
	Commit           bool
	RaisesEpoch      bool // it is refused unless its epoch is above the producer's
}

// CommitInTransaction stores offsets in a transaction, and answers when they are durable. Until
// EndTransaction, Fetch gives the offsets from before, or refuses those that may change with
// ErrUnstableOffset. The caller makes sure that the transaction is open and has the group's
// partition (PartitionFor) in it. What the log refuses is in the answer, wrapped.
func (c *Coordinator) CommitInTransaction(r TxnCommitRequest, reply func(CommitResponse)) {
	plain := r.plain()
	if err := c.update(r.GroupID, func(fx *effects, g *group) (err error) {
		if g == nil {
			if g, err = c.createForCommit(fx, plain); err != nil {
				return err
			}
		}
		if err := g.checkTxnCommit(&r); err != nil {
			return err
		}
		in := &txnCommit{r: &r, open: c.open[c.PartitionFor(r.GroupID)]}
		return g.storeCommit(fx, plain, in, reply)
	}); err != nil {
		reply(refuseCommit(plain, err))
	}
}

// txnCommit is what storeCommit has to know of a transaction.
type txnCommit struct {
	r    *TxnCommitRequest
	open openTransactions
}

// EndTransaction writes a marker into a partition of the offsets topic. When it is durable, the
// offsets that the producer's transaction has committed there count, or are gone, and done is
// called. A marker for a transaction that is not open is written too: it keeps out what comes late.
func (c *Coordinator) EndTransaction(partition int32, m Marker, done func(error)) {
	if partition < 0 || partition >= c.o.Partitions {
		done(fmt.Errorf("there is no partition %d of the offsets topic, it has %d: %w",
			partition, c.o.Partitions, ErrCoordinatorNotAvailable))
		return
	}
	if err := c.run.Shard(partition).Update(func(fx *effects) error {
		fx.Store(coordinator.Write{
			Append: inTransaction(func(log TxnOffsetsLog) (coordinator.Pending, error) {
				return log.EndTransaction(m)
			}),
			Decided: func(fx *effects, err error) {
				if err == nil {
					c.open[partition].end(&m, c.run.Find, func(g *group) { fx.Touch(g) })
				}
				fx.Answer(func() { done(err) })
			},
		})
		return nil
	}); err != nil {
		done(err)
	}
}

// inTransaction is how something is written that only a log with transactions can hold.
func inTransaction(
	write func(log TxnOffsetsLog) (coordinator.Pending, error),
) func(coordinator.Log) (coordinator.Pending, error) {
	return func(log coordinator.Log) (coordinator.Pending, error) {
		txnLog, ok := log.(TxnOffsetsLog)
		if !ok {
			return nil, errors.New("this log cannot hold transactions")
		}
		return write(txnLog)
	}
}

// openTransactions says in which groups of a shard the transaction of a producer has offsets. A
// group may have lost them since.
type openTransactions map[batch.ProducerID]map[string]struct{}

func (t openTransactions) add(id batch.ProducerID, groupID string) {
	if t[id] == nil {
		t[id] = make(map[string]struct{})
	}
	t[id][groupID] = struct{}{}
}

// end ends a transaction in all groups, and tells which have changed.
func (t openTransactions) end(m *Marker, find func(id string) *group, changed func(g *group)) {
	for groupID := range t[m.ProducerID] {
		if g := find(groupID); g != nil {
			g.offsets.end(m.ProducerID, m.Commit)
			changed(g)
		}
	}
	delete(t, m.ProducerID)
}
