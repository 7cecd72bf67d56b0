package producers

import "errors"

// The Check methods of State reject batches and markers with these errors.
var (
	// ErrOutOfOrderSequence means that a producer's batch does not follow its last one, and is not
	// one of its last five either.
	ErrOutOfOrderSequence = errors.New("out of order sequence number")
	// ErrInvalidProducerEpoch means that a newer instance of the producer has taken over.
	ErrInvalidProducerEpoch = errors.New("producer epoch is older than the current one")
	// ErrInvalidTxnState means that a producer sent a non-transactional batch during a transaction, or
	// a batch for a transaction that has already ended.
	ErrInvalidTxnState = errors.New("invalid transaction state")
	// ErrTransactionCoordinatorFenced means that a newer leader of the coordinator has taken over.
	ErrTransactionCoordinatorFenced = errors.New("transaction coordinator is fenced")
)
