package producers

import "errors"

// Refusals of the window.
var (
	// ErrOutOfOrderSequence means that a producer's batch does not follow its last one, and is not
	// one of its last five either.
	ErrOutOfOrderSequence = errors.New("out of order sequence number")
	// ErrInvalidProducerEpoch means that a newer instance of the producer has taken over.
	ErrInvalidProducerEpoch = errors.New("producer epoch is older than the current one")
	// ErrInvalidTxnState means that a batch does not go with its producer's transaction here: it is
	// outside of the open one, or would begin one that has ended already.
	ErrInvalidTxnState = errors.New("invalid transaction state")
	// ErrTransactionCoordinatorFenced means that a newer leader of the coordinator has taken over.
	ErrTransactionCoordinatorFenced = errors.New("transaction coordinator is fenced")
)
