package txn

import (
	"errors"
	"fmt"
)

// Responses wrap these errors, so compare them with errors.Is. Package coordinator has the errors
// for a coordinator that is loading, closed or at a limit.
var (
	// ErrInvalidID is INVALID_REQUEST: the transactional ID is empty or too long.
	ErrInvalidID = errors.New("invalid transactional id")
	// ErrInvalidTimeout is INVALID_TRANSACTION_TIMEOUT: not positive, or above Options.TimeoutMax.
	ErrInvalidTimeout = errors.New("invalid transaction timeout")
	// ErrConcurrentTransactions is CONCURRENT_TRANSACTIONS: the previous transaction is still
	// completing, or another request is changing the ID. The client retries.
	ErrConcurrentTransactions = errors.New("the previous transaction is still completing")
	// ErrProducerFenced is PRODUCER_FENCED: another producer has taken over the transactional ID, or
	// the transaction timed out and was aborted.
	ErrProducerFenced = errors.New("producer is fenced")
	// ErrInvalidProducerIDMapping is INVALID_PRODUCER_ID_MAPPING: the transactional ID has another
	// producer ID, or is unknown or expired.
	ErrInvalidProducerIDMapping = errors.New(
		"the producer ID does not belong to this transactional ID")
	// ErrInvalidState is INVALID_TXN_STATE: there is no transaction to end, or it had the opposite
	// outcome.
	ErrInvalidState = errors.New("invalid transaction state for this request")
	// ErrNotInTransaction is TRANSACTION_ABORTABLE, to old clients INVALID_TXN_STATE: the partition
	// was not added to the transaction.
	ErrNotInTransaction = errors.New("partition is not in the transaction")
	// ErrNotFound is TRANSACTIONAL_ID_NOT_FOUND.
	ErrNotFound = errors.New("transactional id not found")
	// ErrMarkerRejected is returned by Markers.Write when a partition will never accept the marker,
	// because it was deleted or has seen a newer producer or coordinator epoch. Clients never see it.
	ErrMarkerRejected = errors.New("transaction marker rejected")
)

// errBusy makes a request wait until the previous transaction completes.
var errBusy = fmt.Errorf("the request must wait: %w", ErrConcurrentTransactions)
