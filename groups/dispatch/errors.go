package dispatch

import "errors"

// These are the dispatcher's own errors. It also passes on those of package ledger and of the Host.
var (
	// ErrNoSession is SHARE_SESSION_NOT_FOUND. The member has lost its locks and must open a new
	// session.
	ErrNoSession = errors.New("share session not found")
	// ErrSessionEpoch is INVALID_SHARE_SESSION_EPOCH: a request was lost or duplicated.
	ErrSessionEpoch = errors.New("invalid share session epoch")
	// ErrSessionLimit is SHARE_SESSION_LIMIT_REACHED.
	ErrSessionLimit = errors.New("share session limit reached")
	// ErrInvalidRequest is INVALID_REQUEST.
	ErrInvalidRequest = errors.New("invalid share request")
	// ErrFenced is NOT_LEADER_OR_FOLLOWER: another broker has claimed the partition, the group's
	// offset was reset, or the server is shutting down. Clients look up the leader and retry.
	ErrFenced = errors.New("this broker no longer serves the partition for the share group")
	// ErrNotSubscribed is UNKNOWN_TOPIC_OR_PARTITION.
	ErrNotSubscribed = errors.New("no member of the share group subscribes to the topic")
	// ErrNotStored is REQUEST_TIMED_OUT: an acknowledgement is not durable yet, but may still be
	// stored.
	ErrNotStored = errors.New("timeout waiting for the group coordinator to store the acknowledgement")
	// ErrLetterRejected is wrapped by Host.WriteDeadLetters if the topic will never accept the batch.
	ErrLetterRejected = errors.New("the dead-letter topic rejected the record")
)
