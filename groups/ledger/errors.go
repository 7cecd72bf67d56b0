package ledger

import "errors"

// The refusals of an acknowledgement. Nothing of it has counted then.
var (
	// ErrNotHeld is INVALID_RECORD_STATE: the member does not hold a record, or no more.
	ErrNotHeld = errors.New("the member does not hold the record")
	// ErrNoRenewal is INVALID_RECORD_STATE: the group's locks cannot be renewed.
	ErrNoRenewal = errors.New("renewing acquisition locks is not enabled for the group")
	// ErrInvalidAck is INVALID_REQUEST: an acknowledgement that no client should send.
	ErrInvalidAck = errors.New("invalid acknowledgement")
)
