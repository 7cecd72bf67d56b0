package consumer

import "errors"

// These errors are named after the Kafka errors that they map to. Responses wrap them.
var (
	// ErrInvalidRequest is INVALID_REQUEST: the heartbeat is malformed.
	ErrInvalidRequest = errors.New("invalid request")
	// ErrUnknownMember is UNKNOWN_MEMBER_ID: the member has left or was removed, and must rejoin.
	ErrUnknownMember = errors.New("unknown member")
	// ErrFencedMemberEpoch is FENCED_MEMBER_EPOCH: the member must give up its partitions and rejoin.
	ErrFencedMemberEpoch = errors.New("member epoch is fenced")
	// ErrStaleMemberEpoch is STALE_MEMBER_EPOCH: an offset request does not carry the member's current
	// epoch. The member may retry after its next heartbeat.
	ErrStaleMemberEpoch = errors.New("member epoch is stale")
	// ErrUnsupportedVersion is UNSUPPORTED_VERSION: a member commits offsets in a version that has no
	// member epochs.
	ErrUnsupportedVersion = errors.New("unsupported version")
	// ErrUnreleasedInstanceID is UNRELEASED_INSTANCE_ID: another member uses the instance ID and has
	// not left.
	ErrUnreleasedInstanceID = errors.New("group instance id is in use")
	// ErrFencedInstanceID is FENCED_INSTANCE_ID: another member has taken over the instance ID.
	ErrFencedInstanceID = errors.New("group instance id is fenced")
	// ErrUnsupportedAssignor is UNSUPPORTED_ASSIGNOR.
	ErrUnsupportedAssignor = errors.New("unsupported assignor")
	// ErrInvalidRegex is INVALID_REGULAR_EXPRESSION.
	ErrInvalidRegex = errors.New("invalid regular expression")
	// ErrIllegalGeneration, ErrRebalanceInProgress and ErrInconsistentProtocol are for members that
	// speak the classic protocol: ILLEGAL_GENERATION, REBALANCE_IN_PROGRESS and
	// INCONSISTENT_GROUP_PROTOCOL.
	ErrIllegalGeneration    = errors.New("illegal generation")
	ErrRebalanceInProgress  = errors.New("rebalance in progress")
	ErrInconsistentProtocol = errors.New("inconsistent group protocol")
	// ErrGroupMaxSizeReached is GROUP_MAX_SIZE_REACHED.
	ErrGroupMaxSizeReached = errors.New("group is full")
)
