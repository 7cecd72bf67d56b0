package ledger

import "errors"

// These errors reject a partition's acknowledgements. None is applied, but see sparesOthers.
var (
	// ErrNotHeld is INVALID_RECORD_STATE: the member does not hold the record's acquisition lock.
	ErrNotHeld = errors.New("the member does not hold the record")
	// ErrNoRenewal is INVALID_RECORD_STATE: the group's locks cannot be renewed.
	ErrNoRenewal = errors.New("renewing acquisition locks is not enabled for the group")
	// ErrInvalidAck is INVALID_REQUEST: the acknowledgement is malformed or names undelivered offsets.
	ErrInvalidAck = errors.New("invalid acknowledgement")
)

// These errors reject an operator's command for one job, which then changes nothing.
var (
	// ErrUnknownJob means that the group has no unfinished job at the offset.
	ErrUnknownJob = errors.New("no such job")
	// ErrJobState means that the command does not apply to a job in its current state.
	ErrJobState = errors.New("the job cannot be changed now")
)
