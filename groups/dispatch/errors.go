package dispatch

import "errors"

// The refusals of this package. Those of package ledger, and of the partitions, pass through.
var (
	// ErrNoSession is SHARE_SESSION_NOT_FOUND: the member opens a new one, and holds nothing.
	ErrNoSession = errors.New("there is no such share session")
	// ErrSessionEpoch is INVALID_SHARE_SESSION_EPOCH: a request was lost, or has come twice.
	ErrSessionEpoch = errors.New("not the share session's next epoch")
	// ErrSessionLimit is SHARE_SESSION_LIMIT_REACHED.
	ErrSessionLimit = errors.New("no room for the share session")
	// ErrInvalidRequest is INVALID_REQUEST.
	ErrInvalidRequest = errors.New("invalid request of a share group's member")
	// ErrFenced is NOT_LEADER_OR_FOLLOWER: another node hands out the partition's records, or its
	// state was reset, or the server stops. Clients look for the leader and go on.
	ErrFenced = errors.New("this node does not hand out the partition's records any more")
	// ErrUnwanted is UNKNOWN_TOPIC_OR_PARTITION.
	ErrUnwanted = errors.New("no member of a share group of that id subscribes to the topic")
	// ErrNotStored is REQUEST_TIMED_OUT: an acknowledgement is not durable yet, and may become so.
	ErrNotStored = errors.New("the group's coordinator has not stored it in time")
	// ErrLetterRefused is what Host.Post wraps if the topic will never take these records.
	ErrLetterRefused = errors.New("the dead-letter topic refuses the record")
)
