package api

import (
	"context"
	"errors"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/batch"
)

// Transactions is the subset of txn.Coordinator that this package uses.
type Transactions interface {
	Init(r txn.InitRequest, reply func(txn.Response))
	AddPartitions(r txn.PartitionsRequest, reply func(error))
	Verify(r txn.PartitionsRequest) []error
	GroupPartition(groupID string) txn.TopicPartition
	End(r txn.EndRequest, reply func(txn.Response))
	VerifyOrAdd(ctx context.Context, r txn.PartitionsRequest, mayAdd bool) error
	WriteMarker(tp txn.TopicPartition, m txn.Marker) (coordinator.Pending, error)
	List(f txn.ListFilter) ([]txn.Listing, []string, error)
	Describe(transactionalID string) (txn.Description, error)
}

// The first version of each API that supports PRODUCER_FENCED or TRANSACTION_ABORTABLE.
const (
	addFenced    = 2 // AddPartitionsToTxn and AddOffsetsToTxn
	addAbortable = 5
	endFenced    = 2
	initFenced   = 4
)

// txnCode returns the error code for err. Old clients get INVALID_PRODUCER_EPOCH instead of
// PRODUCER_FENCED, and INVALID_TXN_STATE instead of TRANSACTION_ABORTABLE.
func txnCode(err error, knowsFenced, knowsAbortable bool) int16 {
	switch {
	case errors.Is(err, txn.ErrProducerFenced) && !knowsFenced:
		return kerr.InvalidProducerEpoch.Code
	case errors.Is(err, txn.ErrNotInTransaction) && !knowsAbortable:
		return kerr.InvalidTxnState.Code
	default:
		return codeOf(err)
	}
}

// txnCode is like the function txnCode, but also logs the error with the transactional ID.
func (c *call) txnCode(err error, id string, knowsFenced, knowsAbortable bool) int16 {
	return c.logError(txnCode(err, knowsFenced, knowsAbortable), err, aboutTransaction(id))
}

func producerOf(id int64, epoch int16) txn.Producer {
	return txn.Producer{ID: batch.ProducerID(id), Epoch: batch.ProducerEpoch(epoch)}
}
